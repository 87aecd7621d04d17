package eventlog

// The tables of this file state what is expected. broadcast/testdata/vectors.json is their form for other implementations.

import (
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

var update = flag.Bool("update", false, "rewrite broadcast/testdata/vectors.json")

// Authors of the vectors.
const (
	a = iota
	b
	c
)

func at(who int, generation gossipstate.Generation, seq uint64) ID {
	return ID{author(who), Position{generation, seq}}
}

// after returns the header of records that follow seq in generation 1.
func after(seq uint64) header { return header{after: Position{1, seq}} }

// record returns one encoded record. It is causal if it has causes.
func record(causes ...ID) []byte {
	return appendRecord(nil, &Message{Name: "m", Order: Order(min(len(causes), 1))}, epoch, causes)
}

func value(slot int, h header, records ...[]byte) Value {
	return Value{keyOf(slot), slices.Concat(h.encode(), slices.Concat(records...))}
}

func unhex(s string) []byte {
	data, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		panic(err)
	}
	return data
}

type valueVector struct {
	name   string
	value  Value
	events int // -1: malformed
}

func valueVectors() []valueVector {
	raw := func(s string) Value { return Value{keyOf(0), unhex(s)} }
	message := func(m Message, causes ...ID) Value { return value(0, after(0), appendRecord(nil, &m, epoch, causes)) }
	return []valueVector{
		{"head", value(headSlot, after(2)), 0},
		{"fifo", message(Message{Name: "deploy", Order: FIFO, Payload: []byte("v1")}), 1},
		{"causal", message(Message{Name: "chat", Order: Causal, Payload: []byte{0, 255}}, at(b, 1, 7), at(c, 1<<60+1, 1)), 1},
		{"later-generation", value(255, header{Position{1<<60 + 1, 5}, Position{7, 3}}, record(), record()), 2},
		{"unknown-fields-any-order", raw("2a07 3001 0a016d 3a00 4801 0801"), 1},
		{"last-scalar-counts", raw("0801 0802 2a06 0a0178 0a016d"), 1},
		{"most-records", value(0, after(0), slices.Repeat(unhex("2a030a016d"), maxRecords)), maxRecords},
		{"too-many-records", value(0, after(0), slices.Repeat(unhex("2a030a016d"), maxRecords+1)), -1},
		{"empty", raw(""), -1},
		{"head-with-record", value(headSlot, after(0), record()), -1},
		{"segment-without-record", value(0, after(0)), -1},
		{"generation-zero", value(0, header{}, record()), -1},
		{"previous-not-lower", value(0, header{Position{2, 5}, Position{2, 3}}, record()), -1},
		{"base-above-after", value(0, header{Position{2, 2}, Position{1, 3}}, record()), -1},
		{"base-without-previous", value(0, header{Position{2, 5}, Position{0, 3}}, record()), -1},
		{"previous-without-base", value(0, header{Position{2, 5}, Position{1, 0}}, record()), -1},
		{"after-too-large", value(0, after(maxSeq-maxRecords), record()), -1},
		{"truncated", raw("0801 2a04 0a016d"), -1},
		{"wrong-wire-type", raw("0a0101 2a03 0a016d"), -1},
		{"no-name", raw("0801 2a00"), -1},
		{"upper-case-name", message(Message{Name: "M"}), -1},
		{"tags", message(Message{Name: "m", Tags: "role=web gpu"}), 1},
		{"tags-as-varint", raw("2a05 0a016d 4001 0801"), -1},
		{"unknown-order", message(Message{Name: "m", Order: 2}), -1},
		{"time-after-9999", raw("0801 2a0b 0a016d 18 80b8ff90fdce39"), -1},
		{"fifo-with-cause", message(Message{Name: "m"}, at(b, 1, 1)), -1},
		{"cause-truncated", raw("0801 2a08 0a016d 1001 220100"), -1},
		{"cause-generation-zero", value(0, after(0), record(at(b, 0, 1))), -1},
		{"causes-unsorted", value(0, after(0), record(at(c, 1, 1), at(b, 1, 1))), -1},
		{"causes-of-one-author", value(0, after(0), record(at(b, 1, 1), at(b, 1, 2))), -1},
	}
}

// step replaces one author's values at a time, and lists what a subscriber then gets. Without values, only the time passes.
type step struct {
	seconds int
	who     int
	values  []Value
	want    string
}

type scenario struct {
	name  string
	steps []step
}

func scenarios() []scenario {
	one := func(causes ...ID) []Value { return []Value{value(0, after(0), record(causes...))} }
	restarted, wiped := header{Position{2, 1}, Position{1, 1}}, header{after: Position{2, 0}}
	return []scenario{
		{"fifo", []step{
			{0, a, one(), "a1"},
			{1, a, []Value{value(3, after(0), record(), record()), value(1, after(2), record())}, "a2 a3"},
		}},
		{"gaps", []step{
			{0, a, []Value{value(0, after(2), record()), value(1, after(4), record())}, "a[1-2] a3 a[4-4] a5"},
			{1, a, []Value{value(headSlot, after(9))}, "a[6-9]"},
		}},
		{"malformed-overlapping-and-unknown-keys", []step{{0, a, []Value{
			value(0, after(0), record(), record()), value(1, after(1), record(), record()), {keyOf(2), []byte{0}},
			{Prefix + "/03", value(3, after(2), record()).Data}, value(headSlot, after(3)),
		}, "a1 a2 a[3-3]"}}},
		{"restart", []step{{0, a, one(), "a1"}, {1, a, []Value{value(1, restarted, record())}, "a2"}}},
		{"lost-store", []step{
			{0, a, one(), "a1"},
			{1, a, []Value{value(0, wiped, record())}, "a[?] a1"},
			{2, b, one(at(a, 1, 2)), "b1(a2)"},
		}},
		{"author-departs", []step{{0, a, one(at(b, 1, 1)), ""}, {1, a, []Value{}, "a[1-1]"}, {2, a, one(), ""}}},
		{"unread-event-overwritten", []step{
			{0, a, one(at(b, 1, 1)), ""},
			{1, a, []Value{value(0, wiped, record())}, "a[?] a1"},
		}},
		{"cause-arrives", []step{
			{0, b, []Value{value(0, after(0), record(at(a, 1, 1)), record())}, ""},
			{29, a, one(), "a1 b1 b2"},
		}},
		{"cause-in-a-gap", []step{{0, b, one(at(a, 1, 1)), ""}, {1, a, []Value{value(headSlot, after(1))}, "a[1-1] b1"}}},
		{"invented-cause", []step{
			{0, b, one(at(a, 1, 1000)), ""},
			{1, a, one(), "a1"},
			{29, b, []Value{value(0, after(0), record(at(a, 1, 1000)), record())}, ""},
			{30, a, nil, "b1(a1000) b2"},
			{31, a, []Value{value(0, after(0), record(), record())}, "a2"},
		}},
		{"held-cause-has-no-timeout", []step{
			{0, c, one(at(b, 1, 1)), ""},
			{20, b, one(at(a, 1, 1)), ""},
			{49, a, nil, ""},
			{50, a, nil, "b1(a1) c1"},
		}},
		{"cycle", []step{
			{0, b, one(at(c, 1, 1)), ""},
			{0, c, one(at(b, 1, 1)), ""},
			{29, a, nil, ""},
			{30, a, nil, "b1(c1) c1"},
		}},
		{"own-cause", []step{{0, a, one(at(a, 1, 1)), ""}, {30, a, nil, "a1(a1)"}}},
	}
}

// short writes deliveries as a1 for an event, a1(b2) with a missing cause, a[1-2] for a gap, and a[?] for a gap of unknown size.
func short(deliveries []Delivery) string {
	var words []string
	for _, d := range deliveries {
		word := string('a' + rune(d.At.Author[0]) - 1)
		switch {
		case d.Event != nil:
			word += fmt.Sprint(d.At.Seq)
			for _, id := range d.Event.Missing {
				word += fmt.Sprintf("(%c%d)", 'a'+id.Author[0]-1, id.Seq)
			}
		case d.Gap == Gap{}:
			word += "[?]"
		default:
			word += fmt.Sprintf("[%d-%d]", d.Gap.From, d.Gap.To)
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

type object = map[string]any

func idText(id ID) string {
	return fmt.Sprintf("%x/%d/%d", id.Author[:], uint64(id.Generation), id.Seq)
}

func idTexts(ids []ID) []string {
	texts := []string{}
	for _, id := range ids {
		texts = append(texts, idText(id))
	}
	return texts
}

func (v valueVector) check(t *testing.T) object {
	out := object{"name": v.name, "key": v.value.Key, "hex": hex.EncodeToString(v.value.Data)}
	slot, _ := slotOf(v.value.Key)
	s, err := decodeSegment(slot, v.value.Data)
	if v.events < 0 {
		require.ErrorIs(t, err, errMalformed, v.name)
		out["error"] = "malformed"
		return out
	}
	require.NoError(t, err, v.name)
	require.Len(t, s.records, v.events, v.name)
	expect, records := object{
		"generation": fmt.Sprint(uint64(s.after.Generation)), "previous": fmt.Sprint(uint64(s.base.Generation)),
		"base": fmt.Sprint(s.base.Seq), "after": fmt.Sprint(s.after.Seq), "count": v.events,
	}, []object{}
	for i := range min(v.events, 2) {
		e := s.event(author(a), i)
		records = append(records, object{
			"name": e.Name, "order": e.Order.String(), "time": fmt.Sprint(e.Time.UnixMilli()), "causes": idTexts(e.Causes),
			"payload": hex.EncodeToString(e.Payload),
		})
	}
	expect["records"], out["expect"] = records, expect
	return out
}

func (s scenario) check(t *testing.T) object {
	logs := NewLogs()
	reader := NewSequencer(logs, Cursor{})
	var steps []object
	for i, step := range s.steps {
		now, out := epoch.Add(time.Duration(step.seconds)*time.Second), object{"seconds": step.seconds}
		if who := author(step.who); step.values != nil {
			logs.Update(who, step.values, now)
			values := map[string]string{}
			for _, v := range step.values {
				values[v.Key] = hex.EncodeToString(v.Data)
			}
			out["author"], out["values"] = hex.EncodeToString(who[:]), values
		}
		deliveries, _ := reader.Next(now, 100)
		require.Equal(t, step.want, short(deliveries), "%s, step %d", s.name, i)
		expect := []object{}
		for _, d := range deliveries {
			if d.Event != nil {
				expect = append(expect, object{"event": idText(d.At), "missing": idTexts(d.Event.Missing)})
			} else {
				expect = append(expect, object{"gap": idText(d.At), "from": fmt.Sprint(d.Gap.From), "to": fmt.Sprint(d.Gap.To)})
			}
		}
		out["expect"] = expect
		steps = append(steps, out)
	}
	cursor, err := reader.Cursor().MarshalText()
	require.NoError(t, err)
	return object{"name": s.name, "steps": steps, "cursor": string(cursor)}
}

func TestVectors(t *testing.T) {
	var values, deliveries []object
	for _, v := range valueVectors() {
		values = append(values, v.check(t))
	}
	for _, s := range scenarios() {
		deliveries = append(deliveries, s.check(t))
	}
	text, err := json.MarshalIndent(object{"about": "Section 25 of PROTOCOL.md describes this file.", "values": values, "deliveries": deliveries}, "", " ")
	require.NoError(t, err)
	const file = "../../broadcast/testdata/vectors.json"
	if *update {
		require.NoError(t, os.WriteFile(file, append(text, '\n'), 0o644))
	}
	stored, err := os.ReadFile(file)
	require.NoError(t, err)
	require.JSONEq(t, string(stored), string(text))
}

func TestTheExampleOfTheProtocolIsWhatTheWriterProduces(t *testing.T) {
	protocol, err := os.ReadFile("../../PROTOCOL.md")
	require.NoError(t, err)
	commit := newSender().send(epoch, nil, Message{Name: "deploy", Payload: []byte("v1")})
	require.Len(t, commit.Mutations, 2)
	for _, m := range commit.Mutations {
		line := fmt.Sprintf("%s%x\n", m.Key, m.Value)
		require.True(t, strings.Contains(strings.ReplaceAll(string(protocol), " ", ""), line), "PROTOCOL.md lacks %s", line)
	}
}

func TestEventsThatAnAuthorRecoversLateAreReported(t *testing.T) {
	logs, fresh := NewLogs(), value(0, header{after: Position{2, 0}}, record())
	reader := NewSequencer(logs, Cursor{})
	for _, s := range []step{{values: []Value{fresh}, want: "a1"}, {values: []Value{fresh, value(1, after(4), record())}, want: "a[?]"}, {values: []Value{fresh}}} {
		logs.Update(author(a), s.values, epoch)
		deliveries, _ := reader.Next(epoch, 10)
		require.Equal(t, s.want, short(deliveries))
	}
}

func TestAMalformedValueIsCountedOnce(t *testing.T) {
	logs, bad := NewLogs(), []Value{{keyOf(0), []byte{0}}}
	require.Equal(t, 1, logs.Update(author(a), bad, epoch))
	require.Zero(t, logs.Update(author(a), append(bad, value(1, after(0), record())), epoch))
	require.Equal(t, 1, logs.Retained(Cursor{}))
}

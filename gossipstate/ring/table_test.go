package ring

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func active(rng *rand.Rand, weight int, zone string) Member {
	m := Member{Entry: NewEntry(Options{Weight: weight, Zone: zone}, rng.Uint64())}
	binary.BigEndian.PutUint64(m.ID[:], rng.Uint64())
	return m
}

// inZones returns n members of weight 1, spread evenly over three zones.
func inZones(rng *rand.Rand, n int) (members []Member) {
	for i := range n {
		members = append(members, active(rng, 1, strconv.Itoa(i%3)))
	}
	return members
}

func TestGoldenPlacementsOfTheProtocol(t *testing.T) {
	text, err := os.ReadFile("../PROTOCOL.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "\n## 27 Rings\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var members []Member
	for _, row := range regexp.MustCompile("(?m)^\\| (\\d) \\| (\\w+) \\| `(\\w+)` \\|$").FindAllStringSubmatch(section, -1) {
		value, err := hex.DecodeString(row[3])
		require.NoError(t, err)
		e, err := Decode(value)
		require.NoError(t, err)
		require.Equal(t, value, e.Encode())
		id := gossipstate.ID(bytes.Repeat([]byte{row[1][0] - '0'}, 32))
		members = append(members, Member{id, e, map[string]Health{"down": Down, "dropped": Dropped}[row[2]]})
	}
	require.Len(t, members, 9)
	slices.Reverse(members)
	table := NewTable("cache", members)
	require.Contains(t, section, "fingerprint is `"+table.Fingerprint().String()+"`")

	numbers := func(ids []gossipstate.ID) (s string) {
		for _, id := range ids {
			s += fmt.Sprint(id[0], " ")
		}
		return s
	}
	rows := regexp.MustCompile("(?m)^\\| `\"(.*)\"` \\| (\\d+) (.*)$").FindAllStringSubmatch(section, -1)
	require.Len(t, rows, 10)
	for _, row := range rows {
		r, _ := strconv.Atoi(row[2])
		p := PartitionOf([]byte(row[1]))
		got := table.Place(p, r)
		require.Equal(t, row[3], fmt.Sprintf("| %d | %s| %s| %s|", p, numbers(got.Owners), numbers(got.Serving), numbers(got.Writers)), row[0])
	}
}

func TestAddingAMemberNeverGivesAnotherOneAPartition(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var members []Member
		zones, r := 1+rng.IntN(5), 1+rng.IntN(6)
		for range 2 + rng.IntN(12) {
			members = append(members, active(rng, 1+rng.IntN(4), strconv.Itoa(rng.IntN(zones))))
		}
		distinct := map[string]bool{}
		for _, m := range members {
			distinct[m.Zone] = true
		}
		before, after := NewTable("r", members[1:]), NewTable("r", members)
		for range 20 {
			p := Partition(rng.IntN(Partitions))
			owners, used := after.Place(p, r).Owners, map[string]bool{}
			require.Len(t, owners, min(r, len(members)))
			for _, id := range owners {
				require.True(t, id == members[0].ID || slices.Contains(before.Place(p, r).Owners, id))
				m, _ := after.Member(id)
				used[m.Zone] = true
			}
			require.Len(t, used, min(r, len(distinct)), "replicas are spread over zones")
		}
	}
}

func TestLoadFollowsWeight(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	table := NewTable("r", []Member{active(rng, 8, ""), active(rng, 24, ""), active(rng, 64, "")})
	for i, load := range table.Load(1) {
		require.InEpsilon(t, Partitions*table.members[i].Weight/96, load, 0.08)
	}
}

func TestASubstituteServesAtOnceAndGainsWhenTheOwnerIsDropped(t *testing.T) {
	members := inZones(rand.New(rand.NewPCG(5, 6)), 6)
	failed, substitute := members[0].ID, members[3].ID // the members of one zone
	var tables [3]*Table
	for _, h := range []Health{Up, Down, Dropped} {
		members[0].Health = h
		tables[h] = NewTable("r", members)
	}
	require.Zero(t, tables[Down].ChangeSince(tables[Up], substitute, 3))
	change := tables[Dropped].ChangeSince(tables[Down], substitute, 3)
	require.InEpsilon(t, Partitions/2, len(change.Gained), 0.05)
	for _, p := range change.Gained[:100] {
		up, down, dropped := tables[Up].Place(p, 3), tables[Down].Place(p, 3), tables[Dropped].Place(p, 3)
		require.Equal(t, up.Owners, down.Owners)
		require.Contains(t, down.Owners, failed)
		require.Contains(t, down.Serving, substitute)
		require.Equal(t, down.Serving, dropped.Serving)
		require.Equal(t, dropped.Serving, dropped.Owners)
	}
	require.Equal(t, change.Gained, tables[Up].ChangeSince(tables[Dropped], substitute, 3).Lost)
	require.Equal(t, NewTable("r", members[1:]).Fingerprint(), tables[Dropped].Fingerprint())
	_, err := tables[Dropped].Ready(tables[Down], substitute)
	require.ErrorIs(t, err, ErrChanged)
	_, err = tables[Up].Ready(tables[Dropped], substitute)
	require.NoError(t, err, "it needs less than before")
}

// balance returns the largest load over the mean, and how many partitions one more member takes over its fair share.
func balance(seed uint64, n int) (peak, movement float64) {
	members := inZones(rand.New(rand.NewPCG(seed, uint64(n))), n+1)
	grown := NewTable("r", members)
	added, _ := grown.index(members[n].ID)
	return float64(slices.Max(NewTable("r", members[:n]).Load(3))*n) / (3 * Partitions), float64(grown.Load(3)[added]*(n/3+1)) / Partitions
}

func TestBalance(t *testing.T) {
	for n, limit := range map[int]float64{12: 1.05, 99: 1.15} {
		peak, movement := balance(0, n)
		require.LessOrEqual(t, peak, limit, "%d members", n)
		require.InDelta(t, 1, movement, 0.1, "%d members", n)
	}
}

// BenchmarkBalance builds one ring of random members per iteration, with 3 replicas in 3 zones.
func BenchmarkBalance(b *testing.B) {
	for _, size := range []struct {
		n      int
		target float64
	}{{12, 1.05}, {99, 1.15}, {999, 0}} {
		b.Run(strconv.Itoa(size.n), func(b *testing.B) {
			var peaks, movements []float64
			for b.Loop() {
				peak, movement := balance(uint64(1+len(peaks)), size.n)
				peaks, movements = append(peaks, peak), append(movements, movement)
			}
			slices.Sort(peaks)
			slices.Sort(movements)
			b.ReportMetric(peaks[len(peaks)/2], "median-max/mean")
			b.ReportMetric(slices.Max(peaks), "worst-max/mean")
			b.ReportMetric(movements[len(movements)/2], "median-moved/fair")
			b.ReportMetric(slices.Max(movements), "worst-moved/fair")
			if within, _ := slices.BinarySearch(peaks, size.target); size.target > 0 {
				b.ReportMetric(float64(len(peaks)-within), "rings-over-target")
			}
		})
	}
}

func TestDecodeRejectsMalformedEntries(t *testing.T) {
	valid := NewEntry(Options{Weight: 2, Zone: "a", DownAfter: time.Minute}, 7).Encode()
	for n := range valid {
		_, err := Decode(valid[:n])
		require.ErrorIs(t, err, errMalformed)
	}
	for _, c := range [][2]byte{{0, 0}, {0, 5}, {2, 0}, {2, MaxWeight + 1}, {3, 2}, {4, 0xff}, {headerSize, 0x1b}} {
		b := slices.Clone(valid)
		b[c[0]] = c[1]
		_, err := Decode(b)
		require.ErrorIs(t, err, errMalformed, "byte %d = %d", c[0], c[1])
	}
	extended := append(slices.Clone(valid), "more"...)
	extended[1] |= 0x80
	e, err := Decode(extended)
	require.NoError(t, err)
	require.Equal(t, valid, e.Encode())
}

func FuzzDecode(f *testing.F) {
	f.Add(NewEntry(DefaultOptions(), 1).Encode())
	f.Add(NewEntry(Options{Weight: MaxWeight, Zone: "rack-1", Handoff: true}, 2).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := Decode(b)
		if err != nil {
			require.ErrorIs(t, err, errMalformed)
			return
		}
		again, err := Decode(e.Encode())
		require.NoError(t, err)
		require.Equal(t, e, again)
		placed := NewTable("r", []Member{{Entry: e}}).Place(0, 3)
		require.Equal(t, e.State == Active || e.State == Leaving, len(placed.Serving) == 1)
	})
}

func FuzzParseFingerprint(f *testing.F) {
	f.Add(Fingerprint{1}.String())
	f.Fuzz(func(t *testing.T, s string) {
		if parsed, err := ParseFingerprint(s); err != nil {
			require.ErrorIs(t, err, ErrInvalid)
		} else {
			require.Equal(t, strings.ToLower(s), parsed.String())
		}
	})
}

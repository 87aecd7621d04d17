package docs_test

// This file holds a subscriber that follows SUBSCRIBER.md step by step. Of this module it uses only the messages of the .proto file.

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio"
	"github.com/multiformats/go-multiaddr"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/wire/pb"
)

// specClient is the subscriber. Owners are strings of 32 bytes.
type specClient struct {
	host           host.Host
	network, topic string
	authorities    []string
	member         peer.AddrInfo
	key, salt      []byte

	copies  map[string]map[string]*specCopy // by topic and owner
	parts   map[string]*specParts           // by topic and owner, concatenated
	resumed int                             // wants that had a cursor
	wasCut  bool                            // it has abandoned a stream between two parts, as after a reset

	in  msgio.Reader
	out msgio.Writer
}

type specCopy struct {
	digest  *pb.Digest
	entries map[string]*pb.Entry
}

type specParts struct {
	cursor  *pb.SyncCursor
	entries []*pb.Entry
}

func newSpecClient(h host.Host, link string) (*specClient, error) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(link, "p2plink1_"))
	if err != nil {
		return nil, err
	}
	b, checksum := b[:len(b)-4], b[len(b)-4:]
	if !bytes.Equal(checksum, hash(b)[:4]) {
		return nil, errors.New("wrong checksum")
	}
	c := &specClient{host: h, salt: []byte(rand.Text()[:16]), parts: map[string]*specParts{}}
	for len(b) > 0 {
		field, _, n := protowire.ConsumeTag(b)
		value, m := protowire.ConsumeBytes(b[n:])
		b = b[n+m:]
		switch field {
		case 2:
			c.network = string(value)
		case 4:
			c.authorities = append(c.authorities, string(value[6:]))
		case 5:
			c.member = peer.AddrInfo{ID: peer.ID(value)}
		case 6:
			c.member.Addrs = append(c.member.Addrs, multiaddr.Cast(value))
		case 10:
			c.topic = string(value)
		case 12:
			c.key = value
		}
	}
	c.copies = map[string]map[string]*specCopy{c.topic: {}, "members": {}}
	return c, nil
}

func (c *specClient) isPrivate() bool { return len(c.authorities) > 0 }

// fetchAll runs the recipe until the member has nothing more to send.
func (c *specClient) fetchAll(ctx context.Context) error {
	for {
		if more, err := c.runRecipe(ctx); err != nil || !more {
			return err
		}
		time.Sleep(250 * time.Millisecond)
	}
}

func (c *specClient) runRecipe(ctx context.Context) (more bool, err error) {
	topics := []string{c.topic}
	switch {
	case c.isPrivate():
		topics, err = append(topics, "members"), c.host.Connect(ctx, c.member)
	case len(c.host.Network().ConnsToPeer(c.member.ID)) == 0:
		err = connect(ctx, c.host, c.member, c.network, c.key)
	}
	if err != nil {
		return false, err
	}
	s, err := c.host.NewStream(ctx, c.member.ID, protocol.ID("/p2pnode/"+c.network+"/feed/1.0.0"))
	if err != nil {
		return false, err
	}
	defer s.Close()
	c.in, c.out = msgio.NewVarintReaderSize(bufio.NewReader(s), 256<<10), msgio.NewVarintWriter(s)
	if err := c.greet(topics); err != nil {
		return false, err
	}
	for _, topic := range topics {
		incomplete, err := c.fetchTopic(topic)
		if err != nil {
			return false, fmt.Errorf("topic %s: %w", topic, err)
		}
		more = more || incomplete
	}
	return more, nil
}

func (c *specClient) send(f *pb.SyncFrame) error {
	b, err := proto.Marshal(f)
	return cmp.Or(err, c.out.WriteMsg(b))
}

func (c *specClient) receive() (*pb.SyncFrame, error) {
	f := new(pb.SyncFrame)
	b, err := c.in.ReadMsg()
	return f, cmp.Or(err, proto.Unmarshal(b, f))
}

func (c *specClient) greet(topics []string) error {
	hello := &pb.SyncHello{Salt: c.salt}
	for _, topic := range topics {
		hello.Topics = append(hello.Topics, &pb.SyncSummary{Topic: []byte(topic)})
	}
	if err := c.send(&pb.SyncFrame{Hello: hello}); err != nil {
		return err
	}
	var greeting struct{ Status string }
	b, err := c.in.ReadMsg()
	if err := cmp.Or(err, json.Unmarshal(b, &greeting)); err != nil {
		return err
	}
	if greeting.Status != "reader" {
		return fmt.Errorf("the greeting is %s", b)
	}
	f, err := c.receive()
	if err == nil && len(f.GetHello().GetTopics()) != len(topics) {
		return errors.New("the member lacks a topic")
	}
	return err
}

func (c *specClient) fetchTopic(topic string) (more bool, err error) {
	wants, err := c.wantsFromItems(topic)
	if err != nil || len(wants) == 0 {
		return false, err
	}
	if err := c.send(&pb.SyncFrame{Wants: &pb.SyncWants{Topic: []byte(topic), Wants: wants}}); err != nil {
		return false, err
	}
	for {
		f, err := c.receive()
		if err != nil || f.Done != nil {
			return f.GetDone().GetMore(), err
		}
		if err := c.take(topic, f.GetUpdate().GetUpdate()); err != nil {
			return false, err
		}
		if f.GetUpdate().GetUpdate().GetMore() && !c.wasCut {
			c.wasCut = true
			return true, nil
		}
	}
}

func (c *specClient) wantsFromItems(topic string) (wants []*pb.SyncWant, err error) {
	if err := c.send(&pb.SyncFrame{Wants: &pb.SyncWants{Topic: []byte(topic), Digests: true}}); err != nil {
		return nil, err
	}
	for {
		f, err := c.receive()
		if err != nil {
			return nil, err
		}
		for _, item := range f.GetItems().GetItems() {
			want := &pb.SyncWant{Owner: item.Owner}
			if held := c.copies[topic][string(item.Owner)]; held != nil {
				if cmp.Or(cmp.Compare(item.Generation, held.digest.Generation), cmp.Compare(item.Version, held.digest.Version)) <= 0 {
					continue
				}
				want.Generation, want.Version = held.digest.Generation, held.digest.Version
			}
			if parts := c.parts[topic+string(item.Owner)]; parts != nil {
				want.Staged = parts.cursor
				c.resumed++
			}
			wants = append(wants, want)
		}
		if !f.GetItems().GetMore() {
			return wants, nil
		}
	}
}

// take verifies an update, and collects or applies it.
func (c *specClient) take(topic string, u *pb.Update) error {
	signedTopic := topic
	if topic == "members" {
		signedTopic = ".access"
	}
	d, err := specVerify(specLimits{262_144, 64 << 20}, c.network, signedTopic, u)
	if err != nil {
		return err
	}
	name := topic + string(d.Owner)
	parts := c.parts[name]
	if parts == nil {
		parts = &specParts{cursor: &pb.SyncCursor{Generation: d.Generation, Previous: u.Previous, Floor: d.Floor}}
	}
	parts.entries = append(parts.entries, u.Entries...)
	if u.More {
		last := u.Entries[len(u.Entries)-1]
		parts.cursor.Version, parts.cursor.Key, parts.cursor.Newest = last.Version, last.Key, d.Version
		c.parts[name] = parts
		return nil
	}
	delete(c.parts, name)
	return c.apply(topic, d, u.Previous, parts.entries)
}

func (c *specClient) apply(topic string, d *pb.Digest, previous uint64, entries []*pb.Entry) error {
	candidate := map[string]*pb.Entry{}
	if previous > 0 {
		candidate = maps.Clone(c.copies[topic][string(d.Owner)].entries)
	}
	for _, e := range entries {
		candidate[string(e.Key)] = e
	}
	maps.DeleteFunc(candidate, func(_ string, e *pb.Entry) bool { return e.Tombstone && e.Version <= d.Floor })
	size := 0
	for _, e := range candidate {
		size += len(e.Key) + len(e.Value) + len(e.ContentType) + len(e.Ext)
	}
	if !bytes.Equal(specRoot(slices.Collect(maps.Values(candidate)), 0), d.Root) {
		return errors.New("the root does not match")
	}
	if len(candidate) != int(d.Entries) || size != int(d.Bytes) {
		return errors.New("the counts do not match")
	}
	c.copies[topic][string(d.Owner)] = &specCopy{d, candidate}
	return nil
}

func hash(parts ...[]byte) []byte {
	sum := sha256.Sum256(slices.Concat(parts...))
	return sum[:]
}

// specRoot returns the root of entries whose key hashes agree in all bits before the given one.
func specRoot(entries []*pb.Entry, bit int) []byte {
	switch len(entries) {
	case 0:
		return make([]byte, 32)
	case 1:
		return specLeaf(entries[0])
	}
	var sides [2][]*pb.Entry
	for _, e := range entries {
		side := hash(e.Key)[bit/8] >> (7 - bit%8) & 1
		sides[side] = append(sides[side], e)
	}
	if len(sides[0]) == 0 || len(sides[1]) == 0 {
		return specRoot(entries, bit+1)
	}
	return hash([]byte{1}, specRoot(sides[0], bit+1), specRoot(sides[1], bit+1))
}

func specLeaf(e *pb.Entry) []byte {
	var b []byte
	for _, number := range []uint64{e.Version, e.Clock, e.Written, e.Expires} {
		b = binary.BigEndian.AppendUint64(b, number)
	}
	var flags byte
	if e.Tombstone {
		flags = 1
	}
	b = append(append(b, flags), hash(e.Value)...)
	for _, field := range [][]byte{e.ContentType, e.Ext} {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(field))), field...)
	}
	return hash([]byte{0}, hash(e.Key), b)
}

// mayWrite applies the access list of a feed that has one authority.
func (c *specClient) mayWrite(owner, key string) bool {
	if !c.isPrivate() {
		return true
	}
	list := c.copies["members"][c.authorities[0]].entries
	isLive := func(e *pb.Entry) bool { return e != nil && !e.Tombstone }
	grant := list["access/member/"+hex.EncodeToString([]byte(owner))]
	if owner != c.authorities[0] && (!isLive(grant) || string(grant.Value) == "read-only") {
		return false
	}
	for n := len(key); n >= 0; n-- {
		if rule := list["access/write/"+key[:n]]; isLive(rule) {
			return slices.ContainsFunc(slices.Collect(slices.Chunk(rule.Value, 32)), func(w []byte) bool { return string(w) == owner })
		}
	}
	return true
}

// keys returns the values of the shared keys.
func (c *specClient) keys() map[string]string {
	winners := map[string]*pb.Entry{}
	for _, owner := range slices.Sorted(maps.Keys(c.copies[c.topic])) { // so the larger owner wins a tie
		for key, e := range c.copies[c.topic][owner].entries {
			owned := strings.HasPrefix(key, "~/") || strings.HasPrefix(key, "work/")
			if !owned && c.mayWrite(owner, key) && e.Clock >= winners[key].GetClock() {
				winners[key] = e
			}
		}
	}
	values := map[string]string{}
	for key, e := range winners {
		if !e.Tombstone {
			values[key] = string(e.Value)
		}
	}
	return values
}

func connect(ctx context.Context, h host.Host, member peer.AddrInfo, network string, key []byte) error {
	proof := hmac.New(sha256.New, key)
	fmt.Fprintf(proof, "p2pnode/proof/1\x00%s\x00%c%s%c%s", network, len(h.ID()), []byte(h.ID()), len(member.ID), []byte(member.ID))
	h.Peerstore().AddAddrs(member.ID, member.Addrs, time.Hour)
	stream, err := h.NewStream(ctx, member.ID, protocol.ID("/p2pnode/"+network+"/secret/1.0.0"))
	if err != nil {
		return err
	}
	defer stream.Close()
	_, sent := stream.Write(proof.Sum([]byte{1}))
	_, refused := io.ReadAll(stream)
	return errors.Join(sent, refused)
}

package main

// This file runs and calls etcd. Its Go client cannot be linked with libp2p's pubsub, because both register a protobuf file named
// rpc.proto, so the two gRPC calls that the measures need are made directly over HTTP/2.

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// etcdMember is a process of etcd with its default settings: a heartbeat of 100 ms and an election timeout of 1 s.
type etcdMember struct {
	*child
	socket string // for clients; in the process's working directory
	client *http.Client
}

func startEtcd(_ context.Context, cl *cluster, i, _ int) (member, error) {
	var peers []string
	for j := range cl.members {
		peers = append(peers, nodeName(j)+"=http://"+cl.net.place(j).String())
	}
	// etcd takes the host and port of a unix URL as the name of a socket.
	socket, peerURL := "localhost:"+strconv.Itoa(i+1), "http://"+cl.net.place(i).String()
	cmd := exec.Command("etcd", "--name", nodeName(i), "--data-dir", nodeName(i), "--initial-cluster", strings.Join(peers, ","),
		"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
		"--listen-client-urls", "unix://"+socket, "--advertise-client-urls", "unix://"+socket)
	cmd.Dir = cl.dir
	path := filepath.Join(cl.dir, socket)
	if err := os.RemoveAll(path); err != nil {
		return nil, err
	}
	done, err := runLogged(cl, i, cmd)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{Protocols: new(http.Protocols), DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	e := &etcdMember{&child{name: nodeName(i), errors: cl.logFile(i), cmd: cmd, read: make(chan struct{})}, socket, &http.Client{Transport: transport}}
	go func() {
		defer close(e.read)
		defer done()
		_ = cmd.Wait()
	}()
	return e, nil
}

func (e *etcdMember) alive(ctx context.Context) (int, error) { return committing(ctx, e) }

func (e *etcdMember) writer() (func(context.Context) error, error) {
	return func(ctx context.Context) error { return e.put(ctx, "compare-key", payloadOf(0)) }, nil
}

func (e *etcdMember) putter() (func(context.Context, string, string) error, error) { return e.put, nil }

// message encodes a protobuf message whose fields 1, 2, ... are strings or messages.
func message(fields ...string) (b []byte) {
	for i, field := range fields {
		b = protowire.AppendString(protowire.AppendTag(b, protowire.Number(i+1), protowire.BytesType), field)
	}
	return b
}

// fieldsAt returns the values that a path of field numbers leads to in a protobuf message.
func fieldsAt(b []byte, path ...protowire.Number) (values [][]byte) {
	if len(path) == 0 {
		return [][]byte{b}
	}
	for {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return values
		}
		if number == path[0] && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(b[protowire.SizeTag(number):])
			values = append(values, fieldsAt(value, path[1:]...)...)
		}
		b = b[size:]
	}
}

// call sends one gRPC request.
func call(ctx context.Context, client *http.Client, method string, message []byte) (*http.Response, error) {
	frame := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...) // 0: not compressed
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/etcdserverpb."+method, bytes.NewReader(frame))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/grpc")
	return client.Do(request)
}

// receive reads one message of a gRPC response.
func receive(body io.Reader) ([]byte, error) {
	var header [5]byte
	if _, err := io.ReadFull(body, header[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.BigEndian.Uint32(header[1:]))
	_, err := io.ReadFull(body, b)
	return b, err
}

func (e *etcdMember) put(ctx context.Context, key, value string) error {
	response, err := call(ctx, e.client, "KV/Put", message(key, value))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return err
	}
	if response.Trailer.Get("Grpc-Status") != "0" {
		return fmt.Errorf("etcd refused a write: %s%s", response.Header.Get("Grpc-Message"), response.Trailer.Get("Grpc-Message"))
	}
	return nil
}

func (e *etcdMember) watchKey(ctx context.Context, key string, got func([]byte)) error {
	const events, kv, value = 11, 2, 5 // field numbers in a WatchResponse
	own := &http.Client{Transport: e.client.Transport.(*http.Transport).Clone()}
	response, err := call(ctx, own, "Watch/Watch", message(string(message(key))))
	if err != nil {
		return err
	}
	_, err = receive(response.Body) // confirms the watch
	go func() {
		defer response.Body.Close()
		for b, err := receive(response.Body); err == nil; b, err = receive(response.Body) {
			for _, v := range fieldsAt(b, events, kv, value) {
				got(v)
			}
		}
	}()
	return err
}

func (e *etcdMember) list(ctx context.Context, prefix string) *exec.Cmd {
	return e.etcdctl(ctx, "get", "--prefix", prefix)
}

func (e *etcdMember) etcdctl(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "etcdctl", append([]string{"--endpoints", "unix://" + e.socket}, args...)...)
	cmd.Dir = e.cmd.Dir
	return cmd
}

func (e *etcdMember) leads(ctx context.Context) (bool, error) {
	out, err := e.etcdctl(ctx, "endpoint", "status", "--write-out", "json").Output()
	if err != nil {
		return false, fmt.Errorf("etcdctl endpoint status: %w", err)
	}
	var endpoints [1]struct {
		Status struct {
			Leader uint64
			Header struct {
				Member uint64 `json:"member_id"`
			}
		}
	}
	err = json.Unmarshal(out, &endpoints)
	return err == nil && endpoints[0].Status.Leader == endpoints[0].Status.Header.Member, err
}

func (e *etcdMember) locked(ctx context.Context, program ...string) *exec.Cmd {
	return e.etcdctl(ctx, append([]string{"lock", "compare", "--"}, program...)...)
}

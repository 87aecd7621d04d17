package api

// This file holds the routes through which a miner gives block headers to the workers.

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// miningWait is the longest that a request waits for a result. It leaves the miner time to renew its jobs.
const miningWait = time.Second

// MiningReport is what a miner tells the network about itself, with each new header.
type MiningReport struct {
	Chain    string `json:"chain" maxLength:"16" doc:"such as regtest"`
	Height   int    `json:"height" doc:"of the block being searched"`
	Accepted int    `json:"accepted" doc:"blocks that joined the best chain"`
	Stale    int    `json:"stale" doc:"blocks that came too late"`
	Rejected int    `json:"rejected" doc:"blocks that the Bitcoin node refused"`
}

// MiningHeader is a block header to search.
type MiningHeader struct {
	Header string `json:"header" doc:"76 bytes in hex"`
	Range  Range  `json:"range"`
	Target string `json:"target,omitempty" doc:"64 hex digits; default: from the header"`
}

// MiningSpec is all the work that a miner wants done now.
type MiningSpec struct {
	Client    string         `json:"client" minLength:"1" maxLength:"64" doc:"identifies the miner; a node serves one on each topic"`
	Headers   []MiningHeader `json:"headers,omitempty" maxItems:"16" doc:"the jobs of all other headers are withdrawn, unless they have a result"`
	Collected []string       `json:"collected,omitempty" maxItems:"64" doc:"headers whose results the miner has stored"`
	Report    MiningReport   `json:"report" required:"false"`
	Last      bool           `json:"last,omitempty" doc:"the miner is stopping, so another may start at once"`
}

// Miner describes the mining of one node.
type Miner struct {
	Node    string       `json:"node" doc:"peer ID"`
	Report  MiningReport `json:"report"`
	Rate    float64      `json:"rate" doc:"hashes/s over the last 10 s, as reported by the workers"`
	Workers int          `json:"workers" doc:"live workers that have not declined"`
	Jobs    []MiningJob  `json:"jobs" doc:"oldest first"`
}

// MiningJob is the search of one header.
type MiningJob struct {
	Header string `json:"header"`
	Job    Job    `json:"job"`
}

type minersInput struct {
	TopicParam
	Wait bool `query:"wait" doc:"first wait until one of this node's jobs has ended, but at most 1 s"`
}

type mineInput struct {
	TopicParam
	Body MiningSpec
}

func (s *Server) registerMining(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/mining", "miners",
		"List this node's mining, and then that of the other nodes that are mining"), s.miners)
	route(api, operation(api, http.MethodPut, "/v1/mining", "mine", "Set the block headers that the workers search for the next 5 s"), s.mine)
}

func (s *Server) miners(ctx context.Context, in *minersInput) (*output[Page[Miner]], error) {
	pool, _, err := s.findInPool(ctx, &jobInput{TopicParam: in.TopicParam})
	if err != nil {
		return nil, err
	}
	_, topic, err := s.work(in.Topic)
	if err != nil {
		return nil, err
	}
	if in.Wait {
		limited, cancel := context.WithTimeout(ctx, miningWait)
		defer cancel()
		_ = pool.AwaitAttached(limited) // Series fails too, unless only the wait has ended
	}
	all, err := pool.Series(ctx)
	if err != nil {
		return nil, s.failJob(err, "")
	}
	return &output[Page[Miner]]{Page[Miner]{Items: list(all, func(series worker.Series) Miner { return minerOf(series, topic) })}}, nil
}

func minerOf(s worker.Series, topic string) Miner {
	m := Miner{Node: ownerText(s.Submitter), Rate: finite(s.Rate), Workers: s.Workers}
	if json.Unmarshal([]byte(s.Note), &m.Report) != nil || len(m.Report.Chain) > 16 {
		m.Report = MiningReport{}
	}
	m.Jobs = list(s.Jobs, func(j worker.SeriesJob) MiningJob {
		return MiningJob{hex.EncodeToString(j.Payload), jobOf(j.Progress, topic)}
	})
	return m
}

func (s *Server) mine(ctx context.Context, in *mineInput) (*output[Miner], error) {
	attachment, err := attachmentOf(&in.Body)
	if err != nil {
		return nil, err
	}
	pool, _, err := s.findInPool(ctx, &jobInput{TopicParam: in.TopicParam})
	if err != nil {
		return nil, err
	}
	if err := pool.Attach(ctx, attachment); err != nil {
		return nil, s.failJob(err, "")
	}
	all, err := s.miners(ctx, &minersInput{TopicParam: in.TopicParam})
	if err != nil {
		return nil, err
	}
	return &output[Miner]{all.Body.Items[0]}, nil
}

func attachmentOf(spec *MiningSpec) (worker.Attachment, error) {
	note, err := json.Marshal(spec.Report)
	a := worker.Attachment{Client: spec.Client, Note: string(note), Last: spec.Last}
	if err != nil {
		return a, err
	}
	for _, h := range spec.Headers {
		job, err := definition(&JobSpec{Kind: sha256d.Kind{}.Name(), Payload: h.Header, Range: h.Range, Target: h.Target})
		if err != nil {
			return a, err
		}
		job.Name = fmt.Sprint("block-", spec.Report.Height)
		a.Jobs = append(a.Jobs, job)
	}
	for _, text := range spec.Collected {
		header, err := sha256d.ParseHeader(text)
		if err != nil {
			return a, problem(node.CodeBadHeader, err.Error(), "")
		}
		a.Collected = append(a.Collected, header[:])
	}
	return a, nil
}

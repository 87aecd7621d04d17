// This file summarizes the runs of an experiment.

package experiment

import (
	"slices"
	"time"
)

// maxPoints bounds the length of Result.Curve.
const maxPoints = 500

// Result holds the inputs of an experiment and the summary of its runs. Shares are fractions of the live nodes, from 0 to 1.
type Result struct {
	Model           Model   `json:"model"`
	Nodes           int     `json:"nodes"`
	Fanout          int     `json:"fanout"`
	IntervalSeconds float64 `json:"interval_seconds,omitempty"` // 0 for P2PNode
	LatencySeconds  float64 `json:"latency_seconds,omitempty"`  // only for P2PNode
	Loss            float64 `json:"loss"`
	Failed          float64 `json:"failed"`
	Seeds           int     `json:"seeds"`
	Seed            uint32  `json:"seed"`

	// Members is how many nodes of the model P2PNode are members. The others are followers, which forward rumors, push and sync, but get
	// no beats and therefore notice a missed rumor later.
	Members int `json:"members,omitempty"`

	// Half, Most and All are the times to reach 50 %, 99 % and 100 % of the live nodes. Each is nil if any run ended before that:
	// a run ends after 10,000 rounds, or for P2PNode after 30 s.
	Half *Milestone `json:"to_50,omitempty"`
	Most *Milestone `json:"to_99,omitempty"`
	All  *Milestone `json:"to_100,omitempty"`
	// Unfinished is the number of runs that ended before they had reached all live nodes.
	Unfinished int `json:"unfinished"`
	// Messages is the mean number of messages that a live node sent until the end of a run. For P2PNode these are rumors and sync
	// frames, but not beats.
	Messages float64 `json:"messages_per_node"`
	// Curve is the share reached over time, from the write to the end of the longest run. It has a point for each round, or for
	// P2PNode for each 10 ms. A curve that would exceed 500 points is sampled less often after its first 250.
	Curve []CurvePoint `json:"curve"`
	// Percentiles are the mean times in seconds to reach 1 %, 2 % and so on of the live nodes, as far as every run got. Unlike Curve,
	// which averages shares, they agree with Half, Most and All.
	Percentiles []float64 `json:"percentile_seconds,omitempty"`
}

// Milestone is the time from the write until a share of the live nodes had the update.
type Milestone struct {
	Seconds    float64 `json:"seconds"`          // mean over the runs
	MaxSeconds float64 `json:"max_seconds"`      // of the slowest run
	Rounds     float64 `json:"rounds,omitempty"` // mean over the runs; 0 for P2PNode
}

// CurvePoint is the share of the live nodes that had the update at one time: the mean, minimum and maximum over the runs.
type CurvePoint struct {
	Seconds float64 `json:"seconds"`
	Mean    float64 `json:"mean"`
	Min     float64 `json:"min"`
	Max     float64 `json:"max"`
}

// summarize combines traces whose elements are step apart.
func summarize(cfg *Config, traces []trace, step time.Duration) Result {
	r := Result{Model: cfg.Model, Nodes: cfg.Nodes, Fanout: cfg.Fanout, Loss: cfg.Loss, Failed: cfg.Failed, Seeds: cfg.Seeds, Seed: cfg.Seed}
	if cfg.Model == P2PNode {
		r.LatencySeconds, r.Members = cfg.Latency.Seconds(), cfg.members()
	} else {
		r.IntervalSeconds = cfg.Interval.Seconds()
	}
	r.Half, r.Most, r.All = milestone(cfg, traces, step, 50), milestone(cfg, traces, step, 99), milestone(cfg, traces, step, 100)
	for percent := 1; percent <= 100; percent++ {
		if m := milestone(cfg, traces, step, percent); m != nil {
			r.Percentiles = append(r.Percentiles, m.Seconds)
		}
	}
	live, last, messages := cfg.live(), 0, uint64(0)
	for _, t := range traces {
		last, messages = max(last, len(t.reached)-1), messages+t.messages
		if t.at(last) < live {
			r.Unfinished++
		}
	}
	r.Messages = float64(messages) / float64(live*len(traces))
	// The early steps matter most, so the first half of the points are one step apart, and only the rest are spread out.
	for i := 0; i < last; {
		r.Curve = append(r.Curve, point(traces, i, step, live))
		i++
		if len(r.Curve) >= maxPoints/2 {
			i += (last - maxPoints/2) / (maxPoints/2 - 1)
		}
	}
	r.Curve = append(r.Curve, point(traces, last, step, live))
	return r
}

// at returns the number of nodes reached after step i, which may be past the end of the run.
func (t trace) at(i int) int { return int(t.reached[min(i, len(t.reached)-1)]) }

func point(traces []trace, i int, step time.Duration, live int) CurvePoint {
	sum, least, most := 0, live, 0
	for _, t := range traces {
		sum, least, most = sum+t.at(i), min(least, t.at(i)), max(most, t.at(i))
	}
	return CurvePoint{
		Seconds: seconds(i, step), Mean: float64(sum) / float64(live*len(traces)),
		Min: float64(least) / float64(live), Max: float64(most) / float64(live),
	}
}

// milestone returns the time to reach percent of the live nodes, or nil if a run did not.
func milestone(cfg *Config, traces []trace, step time.Duration, percent int) *Milestone {
	need := int32((cfg.live()*percent + 99) / 100)
	sum, most := 0, 0
	for _, t := range traces {
		steps, _ := slices.BinarySearch(t.reached, need)
		if steps == len(t.reached) {
			return nil
		}
		sum, most = sum+steps, max(most, steps)
	}
	m := &Milestone{Seconds: seconds(sum, step) / float64(len(traces)), MaxSeconds: seconds(most, step)}
	if cfg.Model != P2PNode {
		m.Rounds = float64(sum) / float64(len(traces))
	}
	return m
}

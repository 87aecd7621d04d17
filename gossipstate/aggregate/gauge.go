package aggregate

import (
	"errors"
	"fmt"
	"math"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	// Key is the owned key in which a member publishes all its gauges.
	Key = gossipstate.LayerPrefix + "agg"
	// Members is the name of a built-in gauge that has the value 1 for every member.
	Members = "members"

	// MaxValue is the largest magnitude of a value. It keeps every sum finite.
	MaxValue = 1e100
)

var (
	// ErrInvalid is wrapped by the errors for a value, a time to live or a query that cannot be used.
	ErrInvalid = errors.New("invalid argument")
	// ErrTooMany is wrapped by the errors for a member or a network that would have too many gauges.
	ErrTooMany = errors.New("too many gauges")
)

// Gauge is a named value that one member reports.
type Gauge struct {
	Name  string
	Value float64
	// Expires is when the member withdraws the gauge, in Unix ms by its own clock; 0 means never. Readers ignore it.
	Expires uint64
	// Estimated means that the value travels by push-sum. An entry holds neither Value nor Expires of such a gauge.
	Estimated bool
}

// Validate returns a *gossipstate.NameError for a malformed name, and ErrInvalid for the built-in name or a value that is out of range.
func (g Gauge) Validate() error {
	if err := gossipstate.CheckName("gauge", g.Name); err != nil {
		return err
	}
	if g.Name == Members {
		return fmt.Errorf("%w: the gauge %q is built in; choose another name", ErrInvalid, Members)
	}
	if math.IsNaN(g.Value) || math.Abs(g.Value) > MaxValue {
		return fmt.Errorf("%w: the value is %g, but must be between %g and %g", ErrInvalid, g.Value, -MaxValue, MaxValue)
	}
	return nil
}

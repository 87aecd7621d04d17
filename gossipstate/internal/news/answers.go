// This file estimates from the delay of answers how long the peers wait for a processor.

package news

import "time"

// All are guesses.
const (
	usualAnswer = 400 * time.Millisecond // the longest that an answer takes without starvation
	maxAnswer   = 2 * time.Second        // the most that one answer counts
	answersFor  = 30 * time.Second       // how long the estimate holds without further answers
)

// answerTimes holds the mean time that recent answers have taken. The zero value has seen none.
type answerTimes struct {
	mean time.Duration
	at   time.Time
}

func (a *answerTimes) add(took time.Duration, now time.Time) {
	if now.Sub(a.at) > answersFor {
		a.mean = 0
	}
	a.mean, a.at = a.mean+(min(took, maxAnswer)-a.mean)/8, now
}

// lag returns the wait of one side, or 0.
func (a *answerTimes) lag(now time.Time) time.Duration {
	if now.Sub(a.at) > answersFor {
		return 0
	}
	return max(a.mean-usualAnswer, 0) / 2
}

package bitcoin

// Cause classifies an Error.
type Cause int

// The causes of an Error.
const (
	BadConfig   Cause = iota + 1
	BadAddress        // the address for the reward
	Refused           // the credentials
	Syncing           // the Bitcoin node is starting or catching up
	Unreachable       // it does not answer, or answers with an error
	Unsupported       // its chain or template
)

// Error is a failure that the user can act on.
type Error struct {
	Cause  Cause
	Detail string
	Hint   string // may be empty
	Err    error  // may be nil
}

func newError(cause Cause, err error, detail, hint string) error {
	return &Error{Cause: cause, Detail: detail, Hint: hint, Err: err}
}

func (e *Error) Error() string { return e.Detail }
func (e *Error) Unwrap() error { return e.Err }

// Temporary reports whether a restart of the Bitcoin node can cause the error.
func (e *Error) Temporary() bool {
	return e.Cause == Unreachable || e.Cause == Syncing || e.Cause == Refused
}

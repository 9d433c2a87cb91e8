package resp

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/storage/monitor"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
)

// errorReply is an error sent to the client. It uses Redis's wording, which some client libraries parse.
type errorReply string

func (e errorReply) Error() string { return string(e) }

const (
	errWrongType  errorReply = "WRONGTYPE Operation against a key holding the wrong kind of value"
	errSyntax     errorReply = "ERR syntax error"
	errNotInteger errorReply = "ERR value is not an integer or out of range"
	errNotFloat   errorReply = "ERR value is not a valid float"
	errInfinity   errorReply = "ERR increment would produce NaN or Infinity"
	errOverflow   errorReply = "ERR increment or decrement would overflow"
	errNoKey      errorReply = "ERR no such key"
	errSameKey    errorReply = "ERR source and destination objects are the same"
	errTooLarge   errorReply = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
	errNoAuth     errorReply = "NOAUTH Authentication required."
	errWrongPass  errorReply = "WRONGPASS invalid username-password pair or user is disabled."
	errRate       errorReply = "TRYAGAIN tenant rate limit exceeded (limits.rate); command not applied"
	errAborted    errorReply = "EXECABORT Transaction discarded because of previous errors."
)

// errReplyTooLarge is deliberately not an errorReply: it must abort the transaction.
var errReplyTooLarge = fmt.Errorf("%w: the reply would exceed %d bytes, request fewer keys",
	store.ErrTooLarge, maxReply)

// errStopped fails a command whose deadline has passed or whose client has left. It too must abort the transaction.
var errStopped = errors.New("command timed out; write not applied")

// errorf formats an error reply. The arguments may contain client input, so it is truncated.
func errorf(format string, args ...any) errorReply {
	const most = 8 << 10 // bytes
	text := fmt.Sprintf(format, args...)
	return errorReply(printable(text[:min(len(text), most)]))
}

func errArguments(command string) errorReply {
	return errorf("ERR wrong number of arguments for '%s' command", command)
}

func (r request) errSubcommand() errorReply {
	return errorf("ERR unknown subcommand '%.128s'. Try %s HELP.", r.args[0], strings.ToUpper(r.name))
}

func errExpireTime(command string) errorReply {
	return errorf("ERR invalid expire time in '%s' command", command)
}

// errUnsupported reports a command or option of Redis that klatch does not implement.
func errUnsupported(name string) errorReply {
	return errorf("ERR unsupported command: klatch does not implement %s", strings.ToUpper(name))
}

// errUnknown reports an unknown command and its first arguments, as Redis does.
func errUnknown(name []byte, arguments [][]byte) errorReply {
	const most = 128 // byte limit for the name, and for all arguments combined
	var begin strings.Builder
	for _, a := range arguments {
		if begin.Len() >= most {
			break
		}
		text, _, _ := bytes.Cut(a, []byte{0})
		fmt.Fprintf(&begin, "'%.*s' ", most-begin.Len(), text)
	}
	return errorf("ERR unknown command '%.*s', with args beginning with: %s", most, name, begin.String())
}

// printable replaces line breaks, which would terminate an error reply, and truncates at the first NUL, as Redis does.
func printable(text string) string {
	text, _, _ = strings.Cut(text, "\x00")
	return strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
}

// replyOf maps a store error to the reply sent to the client.
func replyOf(err error) errorReply {
	var own errorReply
	refused, _ := errors.AsType[*store.RefusedError](err)
	switch {
	case errors.As(err, &own):
		return own
	case errors.Is(err, keyspace.ErrTooLarge):
		return "ERR string exceeds maximum allowed size"
	case errors.Is(err, store.ErrOverQuota):
		return errorf("OOM command not allowed when used memory > 'maxmemory': %s", refused.Reason)
	case errors.Is(err, store.ErrFull) && refused != nil:
		return errorf("OOM command not allowed: %s", refused.Reason)
	case errors.Is(err, budget.ErrExhausted):
		return "TRYAGAIN node overloaded: not enough memory for the command or its reply; command not applied"
	case errors.Is(err, record.ErrOutcomeUnknown), errors.Is(err, store.ErrAmbiguous):
		return "ERR store timed out; write outcome unknown"
	case errors.Is(err, monitor.ErrCPU):
		return "TRYAGAIN node overloaded: not enough CPU time; command not applied"
	case errors.Is(err, store.ErrOverloaded):
		return "TRYAGAIN store overloaded; command not applied"
	case errors.Is(err, record.ErrClockSkew):
		return errorf("TRYAGAIN %s", refused.Reason)
	case refused != nil:
		return errorf("TRYAGAIN write not applied: %s", refused.Reason)
	case errors.Is(err, store.ErrUnavailable):
		return "TRYAGAIN store unavailable; write not applied"
	case errors.Is(err, errStopped):
		return errorf("TRYAGAIN %v", errStopped)
	default:
		return errorf("ERR %v", err)
	}
}

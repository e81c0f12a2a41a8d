package operation

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// preparationTimeout is how long nodes may take to get key pairs and certificates for a new version.
const preparationTimeout = 10 * time.Second

// Activate activates a version of a key. If the version is not ready, as right after a rotation,
// it waits for a limited time and then retries once.
func Activate(s *cmdutil.Session, name string, v wire.VersionVerb, level string) error {
	activate := func() (*wire.Operation, error) {
		return cmdutil.Call(s, func(c *client.Client, ctx context.Context, o ...client.Option) (*wire.Operation, error) {
			return c.Activate(ctx, name, v, o...)
		}, WaitOptions(s, level)...)
	}
	op, err := activate()
	// A retry with the same request ID would return the recorded refusal.
	if wire.CodeOf(err) == wire.NotReady && s.RequestID() == "" && !s.Bool("plan") && becomesReady(s, name, v) {
		op, err = activate()
	}
	if wire.CodeOf(err) == wire.NotReady {
		err = &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{
			Hint: "retry when the nodes have their key pairs and certificates; before you skip anything, see what is missing: chancery rotation show " + name}}
	}
	if wire.CodeOf(err) == wire.LeadNotPassed {
		err = &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{
			Hint: "wait until then, or, if all verifiers already have the new public keys: chancery key activate " + name + " --early --comment TEXT"}}
	}
	return Finish(s, op, err, level)
}

// becomesReady polls with dry runs, which add nothing to the log.
func becomesReady(s *cmdutil.Session, name string, v wire.VersionVerb) bool {
	ctx, cancel := context.WithTimeout(s.Ctx, preparationTimeout)
	defer cancel()
	return poll(ctx, s, "", func() (string, error) {
		_, err := s.Conn.Activate(ctx, name, v, s.ChangeOptions(client.Plan())...)
		if wire.CodeOf(err) == wire.NotReady {
			return "waiting for the key pairs and certificates of " + name, nil
		}
		if err != nil && transient(err) {
			return "", err
		}
		return "", nil // the retry reports any other refusal
	}) == nil
}

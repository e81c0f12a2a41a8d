package authcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// tokenGracePeriod is how long an interrupted command still waits for the token that it has requested.
const tokenGracePeriod = 5 * time.Second

// createTokenInContextFile is `token create --context-out`.
func createTokenInContextFile(s *cmdutil.Session, req wire.CreateToken) error {
	file, err := s.CreateContextFile()
	if err != nil {
		return err
	}
	defer file.Close()
	t, err := writeContextToken(s, file, req)
	if err != nil {
		return err
	}
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return errors.Join(s.Print(output.View{Value: t}), operation.AwaitSecret(s, t.Approval))
	}
	s.Receiptf("%s; the context is in %s", tokenReceipt(t), s.String("context-out"))
	summary := s.Summary(t.Principal)
	addContextFile(s, summary, t)
	s.Announce(summary)
	return operation.AwaitSecret(s, t.Approval)
}

// writeContextToken creates a token and completes the file with it. The result has no secret. If it
// fails, then either no token exists, or the error says how to revoke it.
func writeContextToken(s *cmdutil.Session, file *cmdutil.NewContextFile, req wire.CreateToken) (*wire.CreatedToken, error) {
	if err := s.Ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := withGracePeriod(s.Ctx, tokenGracePeriod)
	defer cancel()
	t, err := makeToken(ctx, s, s.Conn, req)
	if _, unknown := errors.AsType[*client.OutcomeUnknown](err); unknown {
		hint := fmt.Sprintf("a token may exist whose secret is lost: find it with chancery token list --principal %s, and revoke it", req.Principal)
		return nil, &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: hint}}
	}
	if err != nil {
		return nil, err
	}
	if t.Secret == "" {
		return nil, secretLostError(t)
	}
	file.SetSigningKey(config.TokenKey(t.PrivateKey))
	if err := file.Write(t.Secret, "chancery token revoke "+t.ID); err != nil {
		return nil, err
	}
	t.Secret = ""
	return t, nil
}

// withGracePeriod returns a context that ends some time after parent.
func withGracePeriod(parent context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(grace, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

func addContextFile(s *cmdutil.Session, summary *output.Summary, t *wire.CreatedToken) {
	summary.AddField("Context file", s.String("context-out"))
	addToken(summary, t)
	operation.NoteSecretApproval(summary, t.Approval)
}

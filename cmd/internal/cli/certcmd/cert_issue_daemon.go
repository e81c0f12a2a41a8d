package certcmd

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/shell"
)

// issueBackoff is the longest wait between attempts to get the first certificate, for which an
// application may be waiting.
const issueBackoff = 15 * time.Second

// newIssueDaemon returns the renewer for cert issue --daemon, or nil without that flag.
func newIssueDaemon(s *cmdutil.Session) (*renewer, error) {
	if !s.Bool("daemon") {
		for _, name := range []string{"renew-at", "exec", "exec-timeout"} {
			if s.IsSet(name) {
				return nil, cmdutil.Usagef("--%s requires --daemon", name)
			}
		}
		return nil, nil //nolint:nilnil // see above
	}
	if s.String("out") == "-" || s.String("key-out") == "-" {
		return nil, cmdutil.Usagef("--daemon cannot write to stdout: give --out and --key-out a file")
	}
	if writesPKCS12(s, s.String("out")) {
		return nil, cmdutil.Usagef("--daemon needs PEM files; for PKCS#12, omit it and then run: chancery cert renew %s --daemon", shell.Quote(s.String("out")))
	}
	s.RunUntilStopped()
	r, err := newRenewer(s, s.String("out"), s.String("key-out"))
	if err != nil {
		return nil, err
	}
	return r, s.FollowMembers()
}

// replaceKeptKey makes out also replace the key in file, which an earlier start generated and which
// is now too old for the profile. It returns the request for the new key.
func replaceKeptKey(s *cmdutil.Session, out *outputFile, file string) (csr []byte, err error) {
	next, err := nextKey(s, out.key.Public())
	if err != nil {
		return nil, err
	}
	out.newKey = &keyOutput{KeyChange: certfile.KeyChange{Old: out.key.Public(), New: next}, file: file}
	if err := out.checkNewKey(certfile.Renewal{}); err != nil {
		return nil, err
	}
	return requestFor(next, s.String("cn"))
}

// issueAndRun calls issue until the cluster has answered, and then keeps the certificate renewed.
// Like run, it returns nil when ctx ends.
func (r *renewer) issueAndRun(ctx context.Context, issue func(requestID string) error) error {
	done, err := r.retryWhileUnavailable(ctx, func(requestID string) error {
		err := issue(requestID)
		if isRootOutError(err) {
			r.logRootOutError(err)
			return nil
		}
		return err
	})
	if !done {
		return err
	}
	return r.run(ctx)
}

// retryWhileUnavailable calls step until it succeeds or the cluster refuses it. If ctx ends first,
// the step is not done, and there is no error.
func (r *renewer) retryWhileUnavailable(ctx context.Context, step func(requestID string) error) (done bool, err error) {
	for ctx.Err() == nil {
		id, _ := r.requestID()
		err := step(id)
		if err == nil {
			r.id, r.fails = "", 0
			return true, nil
		}
		if ctx.Err() != nil {
			break
		}
		if e := cmdutil.DescribeError(err); !e.Retryable && e.Exit != cmdutil.ExitUnavailable && e.Exit != cmdutil.ExitUnknown {
			return false, err
		}
		r.sleep(ctx, r.failed("cannot issue the certificate; will retry", err, issueBackoff))
	}
	return false, nil
}

package agentcmd

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/cmd/agent/p11kit"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/kms"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func pkcs11Agent(s *cmdutil.Session) (agent.Surface, error) {
	key := s.String("pkcs11")
	if key == "" {
		return nil, nil
	}
	key, node, pinned := strings.Cut(key, "?node=")
	if strings.Contains(key, "?") || pinned && lifecycle.CheckName("node", node) != nil {
		return nil, cmdutil.Usagef("--pkcs11 must be KEY or KEY?node=NAME")
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	load := func(ctx context.Context) (*p11kit.Token, error) { return loadToken(ctx, c, key, node) }
	return &agent.PKCS11{Load: load, Log: slog.New(slog.NewTextHandler(s.ErrOut, nil))}, nil
}

// pkcs11Timeout of one request: the program waits meanwhile.
const pkcs11Timeout = 20 * time.Second

// loadToken loads the key pair of the pinned node. If node is "", it prefers that of the node that
// responds, which is known to be up.
func loadToken(ctx context.Context, c *client.Client, name, node string) (*p11kit.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, pkcs11Timeout)
	defer cancel()
	answered := ""
	k, err := c.Key(ctx, name, client.OnAnswer(func(_ string, h http.Header) { answered = h.Get(wire.HeaderNode) }))
	if err != nil {
		return nil, err
	}
	if !k.Purpose.SignsBytes() || k.Alg.SignsMessages() || k.Alg == lifecycle.PS256 {
		return nil, wire.Errorf(wire.WrongPurpose, "programs with PKCS #11 cannot use %s, a key of purpose %s with %s", name, k.Purpose, k.Alg).
			WithHint("choose a code or artifact key with ES256, ES384 or RS256")
	}
	var found *wire.Instance
	for _, v := range k.Versions {
		for i := range v.Instances {
			if in := &v.Instances[i]; v.Version == k.ActiveVersion && in.MaySign && (node == "" || in.Node == node) && (found == nil || in.Node == answered) {
				found = in
			}
		}
	}
	if found == nil && k.ActiveVersion == 0 && len(k.Versions) > 0 {
		return nil, kms.SignsNoMore(k)
	}
	if found == nil && node != "" {
		return nil, wire.Errorf(wire.InstanceNotHere, "node %s has no key pair of %s that may sign", node, name).WithHint("chancery key show %s", name)
	}
	if found == nil {
		return nil, wire.Errorf(wire.NoActiveVersion, "%s has no key pair that may sign", name).WithHint("chancery key show %s", name)
	}
	t := &p11kit.Token{Label: name}
	if t.Public, err = userinput.PublicKey("the answer", []byte(found.PEM)); err != nil {
		return nil, err
	}
	if found.Certificate != nil {
		if t.Chain, err = userinput.Certificates("the answer", []byte(found.Certificate.ChainPEM)); err != nil {
			return nil, err
		}
	}
	kid := string(found.KID)
	t.Sign = func(ctx context.Context, h lifecycle.Hash, digest []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, pkcs11Timeout)
		defer cancel()
		sig, err := c.Sign(ctx, name, wire.SignRequest{Digest: digest, Hash: h, Format: wire.FormatRaw, KID: kid})
		if err != nil {
			return nil, err
		}
		if sig.KID != kid {
			return nil, fmt.Errorf("the instance %s signed instead of %s: the signature was discarded", sig.KID, kid)
		}
		return sig.Signature, nil
	}
	return t, nil
}

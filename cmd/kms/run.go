package kms

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/sso"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// timeout limits each request to the cluster. It does not include reading the message.
const timeout = 20 * time.Second

// newClient connects to the cluster. Tests that run on a fake clock replace it.
var newClient = client.FromEnv

// Run answers one request and returns the exit code. The cluster is named as for the command
// line.
func Run(args []string, in io.Reader, out io.Writer) int {
	a, err := answerTo(args, in)
	code := 0
	if err != nil {
		a, code = answer{Error: describe(err)}, 1
	}
	if err := json.NewEncoder(out).Encode(a); err != nil {
		return 1
	}
	return code
}

// describe adds the next command to an error of the server.
func describe(err error) string {
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Hint != "" {
		return err.Error() + "; " + e.Hint
	}
	return err.Error()
}

func answerTo(args []string, in io.Reader) (a answer, err error) {
	if len(args) != 3 || args[1] != protocolVersion {
		return a, fmt.Errorf("%s is started by cosign: cosign sign-blob --key chancery://KEY FILE", Name)
	}
	var q request
	if err := json.Unmarshal([]byte(args[2]), &q); err != nil {
		return a, fmt.Errorf("read the request of cosign: %w", err)
	}
	ref, err := parseReference(q.Init.Key)
	if err != nil {
		return a, err
	}
	ctx := context.Background()
	if q.Init.Deadline != nil {
		var stop context.CancelFunc
		ctx, stop = context.WithDeadline(ctx, *q.Init.Deadline)
		defer stop()
	}
	switch q.Method {
	case "defaultAlgorithm":
		a.Default = &defaultAnswer{string(lifecycle.ES256)}
		return a, nil
	case "supportedAlgorithms":
		a.Supported = &supportedAnswer{}
		for _, alg := range lifecycle.Algorithms {
			if !alg.IsMLDSA() {
				a.Supported.Algorithms = append(a.Supported.Algorithms, string(alg))
			}
		}
		return a, nil
	case "createKey":
		return a, fmt.Errorf("keys have an owner and a reason: chancery key create %s --purpose artifact --owner TEAM --reason TEXT", ref.key)
	}
	c, err := newClient(sso.Configure)
	if err != nil {
		return a, err
	}
	switch q.Method {
	case "publicKey":
		i, err := choose(ctx, c, ref)
		if err != nil {
			return a, err
		}
		a.PublicKey = &publicAnswer{[]byte(i.PEM)}
	case "signMessage":
		signature, err := sign(ctx, c, ref, q.Sign.Options.Message.Digest, in)
		if err != nil {
			return a, err
		}
		a.Sign = &signAnswer{signature}
	case "verifySignature":
		a.Verify = &struct{}{}
		return a, verify(ctx, c, ref, q.Verify.Signature, q.Verify.Options.Message.Digest, in)
	default:
		return a, fmt.Errorf("cosign asks for %.40q, which is unknown here", q.Method)
	}
	return a, nil
}

func sign(ctx context.Context, c *client.Client, ref reference, digest []byte, in io.Reader) ([]byte, error) {
	i, err := choose(ctx, c, ref)
	if err != nil {
		return nil, err
	}
	r := wire.SignRequest{KID: i.KID}
	if r.Message, r.Digest, r.Hash, err = input(i.Alg, digest, in); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := c.Sign(ctx, ref.key, r)
	if err != nil {
		return nil, err
	}
	if s.KID != i.KID {
		return nil, fmt.Errorf("the instance %s signed instead of %s: the signature was discarded", s.KID, i.KID)
	}
	return s.Signature, nil
}

// verify accepts the signature of any node, unless the reference names one.
func verify(ctx context.Context, c *client.Client, ref reference, signature, digest []byte, in io.Reader) error {
	k, err := getKey(ctx, c, ref.key)
	if err != nil {
		return err
	}
	requests, err := verifyRequests(k, ref, digest, in)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var v *wire.Verification
	for _, r := range requests {
		r.Signature = signature
		if v, err = c.Verify(ctx, ref.key, r); err != nil || v.Version != 0 || v.Valid {
			break
		}
	}
	switch {
	case err != nil:
		return err
	case !v.Valid:
		return fmt.Errorf("the signature is not good: %s", string(v.Why))
	case ref.version != 0 && v.Version != ref.version, ref.node != "" && !heldBy(k, v, ref.node):
		return fmt.Errorf("version %d on %s made the signature, and another one is asked for", v.Version, string(v.Node))
	}
	return nil
}

// verifyRequests returns one request for each hash that the versions in ref use, because the key's
// algorithm may have changed since the signature. It reads the message once.
func verifyRequests(k *wire.Key, ref reference, digest []byte, in io.Reader) (requests []wire.VerifyRequest, err error) {
	message, sums := new(prefix), map[lifecycle.Hash]hash.Hash{lifecycle.SHA256: sha256.New(), lifecycle.SHA384: sha512.New384()}
	if digest == nil {
		if _, err := io.Copy(io.MultiWriter(message, sums[lifecycle.SHA256], sums[lifecycle.SHA384]), in); err != nil {
			return nil, fmt.Errorf("read the message: %w", err)
		}
	}
	unfit := fmt.Errorf("%s has no version that fits chancery://%s: chancery key show %[1]s", k.Name, ref)
	for _, v := range k.Versions {
		if ref.version != 0 && v.Version != ref.version {
			continue
		}
		alg, err := algorithmOf(k, reference{key: ref.key, version: v.Version})
		sum, r := digest, wire.VerifyRequest{}
		if h := sums[alg.Hash()]; h != nil && digest == nil {
			sum = h.Sum(nil)
		}
		if err == nil {
			r.Message, r.Digest, r.Hash, err = input(alg, sum, bytes.NewReader(*message))
		}
		if err != nil {
			unfit = err
		} else if !slices.ContainsFunc(requests, func(other wire.VerifyRequest) bool { return other.Hash == r.Hash }) {
			requests = append(requests, r)
		}
	}
	if len(requests) == 0 {
		return nil, unfit
	}
	return requests, nil
}

// prefix stores enough of a message for input to accept or reject it.
type prefix []byte

func (p *prefix) Write(b []byte) (int, error) {
	*p = append(*p, b[:min(len(b), wire.MaxMessageBytes+1-len(*p))]...)
	return len(b), nil
}

func getKey(ctx context.Context, c *client.Client, name string, o ...client.Option) (*wire.Key, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.Key(ctx, name, o...)
}

// heldBy reports whether node has the key pair that made a signature. The signature of a shared
// key does not identify one holder.
func heldBy(k *wire.Key, v *wire.Verification, node string) bool {
	return string(v.Node) == node || slices.ContainsFunc(k.Versions, func(version wire.Version) bool {
		return version.Version == v.Version && version.Shared != nil &&
			slices.Contains(slices.Concat(version.Shared.Holders, version.Shared.PastHolders), node)
	})
}

// input returns what the key's algorithm signs: the digest, or the message for Ed25519.
func input(alg lifecycle.Algorithm, digest []byte, in io.Reader) (message, sum []byte, name lifecycle.Hash, err error) {
	var h hash.Hash
	switch alg.Hash() {
	case lifecycle.NoHash:
		if digest != nil {
			return nil, nil, "", fmt.Errorf("cosign sends a digest, and %s signs messages: choose a key with ES256", alg)
		}
		message, err = io.ReadAll(io.LimitReader(in, wire.MaxMessageBytes+1))
		if len(message) > wire.MaxMessageBytes {
			return nil, nil, "", fmt.Errorf("%s signs messages of at most %d bytes: choose a key with ES256", alg, wire.MaxMessageBytes)
		}
		return message, nil, "", err
	case lifecycle.SHA384:
		h = sha512.New384()
	default:
		h = sha256.New()
	}
	if digest == nil {
		if _, err := io.Copy(h, in); err != nil {
			return nil, nil, "", fmt.Errorf("read the message: %w", err)
		}
		digest = h.Sum(nil)
	}
	if len(digest) != h.Size() {
		return nil, nil, "", fmt.Errorf("cosign sends a digest of %d bytes, and %s signs one of %d: choose a key with ES256", len(digest), alg, h.Size())
	}
	return nil, digest, alg.Hash(), nil
}

// choose returns the instance for all requests of this cosign process.
func choose(ctx context.Context, c *client.Client, ref reference) (*instance, error) {
	if i := recall(ref); i != nil {
		return i, nil
	}
	answered := ref.node
	k, err := getKey(ctx, c, ref.key, client.OnAnswer(func(_ string, h http.Header) {
		if ref.node == "" {
			answered = h.Get(wire.HeaderNode)
		}
	}))
	if err != nil {
		return nil, err
	}
	i, err := find(k, ref, answered)
	if err != nil {
		return nil, err
	}
	remember(ref, i)
	return i, nil
}

// find prefers the instance of the node that answered, because it is there. Only a node that
// the reference names is binding.
func find(k *wire.Key, ref reference, answered string) (found *instance, err error) {
	number := cmp.Or(ref.version, k.ActiveVersion)
	alg, err := algorithmOf(k, ref)
	if err != nil {
		return nil, err
	}
	for _, v := range k.Versions {
		for _, i := range v.Instances {
			if v.Version != number || i.PEM == "" || ref.node != "" && i.Node != ref.node || ref.version == 0 && !i.MaySign {
				continue
			}
			if found == nil || i.Node == answered {
				found = &instance{KID: string(i.KID), Alg: alg, PEM: i.PEM}
			}
		}
	}
	if found == nil && number == 0 && len(k.Versions) > 0 {
		return nil, SignsNoMore(k)
	}
	if found == nil {
		return nil, fmt.Errorf("%s has no key pair that fits chancery://%s: chancery key show %s", k.Name, ref, k.Name)
	}
	return found, nil
}

// algorithmOf returns the algorithm of the version in ref, or else the key's.
func algorithmOf(k *wire.Key, ref reference) (lifecycle.Algorithm, error) {
	alg := k.Alg
	for _, v := range k.Versions {
		if v.Version == ref.version {
			alg = cmp.Or(v.Alg, alg)
		}
	}
	if alg.IsMLDSA() {
		return "", fmt.Errorf("key %s has the algorithm %s, which cosign cannot verify: use chancery sign, or a key with ES256", ref, alg)
	}
	return alg, nil
}

// SignsNoMore returns the reason why a key has no active version.
func SignsNoMore(k *wire.Key) error {
	last := slices.MaxFunc(k.Versions, func(a, b wire.Version) int { return cmp.Compare(a.Version, b.Version) })
	return wire.Errorf(wire.NoActiveVersion, "%s signs no more: its version %d is %s", k.Name, last.Version, last.State).WithHint("chancery key show %s", k.Name)
}

func (r reference) String() string {
	s := r.key
	if r.version != 0 {
		s += fmt.Sprintf("@%d", r.version)
	}
	if r.node != "" {
		s += "?node=" + r.node
	}
	return s
}

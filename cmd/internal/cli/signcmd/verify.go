package signcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdVerify returns the verify command.
func NewCmdVerify() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "verify",
		Args:     "KEY",
		Category: cmdutil.CategoryKeys,
		Summary:  "verify a signature",
		Description: `
			The signature may be DER, raw, base64, hex, PEM, a JWS or a JSON bundle. The exit code
			is 5 if the signature does not verify. With --offline, the command cannot tell if the
			key was revoked after you downloaded the JWKS file.

			For an ML-DSA signature, the command uploads the input to a node, unless you use
			--offline. The input may have up to 48 MiB.`,
		Examples: []string{
			"chancery verify ci --in hello.txt --sig hello.sig",
			"chancery verify ci --in hello.txt --sig hello.sig --offline --jwks ci.jwks",
		},
		Flags: []cmdutil.Flag{
			cmdutil.BinaryFile("in", "read the signed data from `FILE`, or - for stdin").Required(),
			cmdutil.BinaryFile("sig", "read the signature from `FILE`").Required(),
			cmdutil.Bool("digest", "treat the input as a precomputed digest, in binary or hex"),
			cmdutil.String("kid", "require a signature from the key with ID `KID`; the first 8 characters are enough"),
			cmdutil.Bool("offline", "verify without contacting the cluster; requires --jwks"),
			cmdutil.InputFile("jwks", "read the trusted public keys from the JWKS in `FILE`; requires --offline"),
			cmdutil.PublicFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      verify,
	}
}

func verify(s *cmdutil.Session) error {
	if s.Bool("offline") != (s.String("jwks") != "") {
		return cmdutil.Usagef("--offline and --jwks must be used together")
	}
	sig, err := readSignature(s)
	if err != nil {
		return err
	}
	if s.Bool("offline") {
		return verifyOffline(s, sig)
	}
	return verifyOnline(s, sig)
}

// readSignature reads --sig. --kid overrides the kid in the file.
func readSignature(s *cmdutil.Session) (signature, error) {
	b, err := s.ReadFile(s.String("sig"), wire.MaxSignBytes)
	if err != nil {
		return signature{}, err
	}
	sig, err := parseSignature(s.String("sig"), b)
	if err != nil {
		return signature{}, cmp.Or(showDamagedSignature(s, err), err)
	}
	sig.kid = cmp.Or(s.String("kid"), sig.kid)
	return sig, nil
}

// showDamagedSignature prints "valid": false for scripts that read the JSON result.
func showDamagedSignature(s *cmdutil.Session, cause error) error {
	if s.Format != output.FormatJSON {
		return nil
	}
	why := wire.Text(cause.Error())
	if s.Bool("offline") {
		return s.Print(output.View{Value: offlineResult{Key: s.Arg(0), Why: why}})
	}
	return s.Print(output.View{Value: wire.Verification{Key: s.Arg(0), Status: wire.Unknown, Why: why}})
}

// formatsToTry: the file does not say whether the signature is DER or r||s, and a signature
// in one format does not verify as the other.
var formatsToTry = []string{wire.FormatDER, wire.FormatRaw}

func verifyOffline(s *cmdutil.Session, sig signature) error {
	set, err := readKeySet(s, s.String("jwks"))
	if err != nil {
		return err
	}
	kid, err := offlineKID(s, set, sig)
	if err != nil && !errors.Is(err, client.ErrSignature) {
		return err
	}
	r := offlineResult{Valid: err == nil, Key: s.Arg(0), KID: wire.Text(kid)}
	v := output.View{Names: []string{kid}}
	v.AddField("signature", validWord(r.Valid))
	v.AddField("key", r.Key)
	v.AddField("kid", kid)
	if err != nil {
		r.Why = wire.Text(err.Error())
		v.Value = r
		return errors.Join(s.Print(v), cmdutil.CheckFailedf("the signature is not valid: %v", err))
	}
	v.Value = r
	const caveat = "this trust set was not checked for age: a key may have been revoked since"
	v.AddField("note", caveat)
	v.Summary = &output.Summary{Status: output.Done, Sentence: "The signature matches a key in " + s.String("jwks") + "."}
	v.Summary.AddField("Key ID", kid)
	v.Summary.Warn(caveat)
	return s.Print(v)
}

// offlineResult has fewer fields than wire.Verification, because less is known without the
// cluster.
type offlineResult struct {
	Valid bool      `json:"valid"`
	Key   string    `json:"key"`
	KID   wire.Text `json:"kid"`
	Why   wire.Text `json:"why"`
}

func validWord(valid bool) string {
	if valid {
		return "valid"
	}
	return "NOT VALID"
}

func offlineKID(s *cmdutil.Session, set *client.KeySet, sig signature) (string, error) {
	if sig.jws != "" {
		message, err := s.ReadFile(s.String("in"), wire.MaxMessageBytes)
		if err != nil {
			return "", err
		}
		return set.VerifyJWS(sig.jws, message)
	}
	in, err := s.Open(s.String("in"))
	if err != nil {
		return "", err
	}
	defer in.Close()
	if s.Bool("digest") {
		req, err := digestOf(in, "")
		if err != nil {
			return "", err
		}
		for _, f := range formatsToTry {
			if kid, err := set.VerifyDigest(req.Hash, req.Digest, sig.bytes, f, sig.kid); err == nil {
				return kid, nil
			}
		}
		return "", client.ErrSignature
	}
	if isMLDSA(sig.bytes) { // to report an oversized input as such, and not as an invalid signature
		message, err := readMessage(in, wire.MaxUploadBytes)
		if err != nil {
			return "", err
		}
		return set.VerifyAny(bytes.NewReader(message), sig.bytes, sig.kid)
	}
	return set.VerifyAny(in, sig.bytes, sig.kid)
}

func readKeySet(s *cmdutil.Session, file string) (*client.KeySet, error) {
	b, err := s.ReadFile(file, wire.MaxAdminBytes)
	if err != nil {
		return nil, err
	}
	if blocks, err := userinput.Blocks(file, b); err == nil && len(blocks) > 0 {
		return nil, &userinput.Error{Name: file, Cause: "contains a " + blocks[0].Type + ", not a JWKS", Remedy: "create one with chancery key export KEY --format jwks"}
	}
	set, err := client.ParseKeySet(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return set, nil
}

func verifyOnline(s *cmdutil.Session, sig signature) error {
	in, err := s.Open(s.String("in"))
	if err != nil {
		return err
	}
	defer in.Close()
	c, err := s.Client()
	if err != nil {
		return err
	}
	k, err := c.Key(s.Ctx, s.Arg(0))
	if err != nil {
		return err
	}
	// Only the text shows whether it is a canary, the digest does not.
	text := bufio.NewReader(in)
	all, short := text.Peek(signing.MaxCanaryBytes)
	canary := errors.Is(short, io.EOF) && bytes.HasPrefix(all, []byte(signing.CanaryDomain)) && !s.Bool("digest")
	algs := algorithmsFor(k, sig)
	inputs, err := inputsOf(text, algs, s.Bool("digest"), canary || sig.jws != "")
	if err != nil {
		return err
	}
	formats := formatsToTry[:1]
	if sig.jws != "" {
		formats = []string{""}
	} else if slices.Contains(algs, lifecycle.ES256) || slices.Contains(algs, lifecycle.ES384) {
		formats = formatsToTry
	}
	var result *wire.Verification
	for _, input := range inputs {
		req := wire.VerifyRequest{Message: input.Message, Digest: input.Digest, Hash: input.Hash, KID: sig.kid}
		if req.Token = sig.jws; sig.jws == "" {
			req.Signature = sig.bytes
		}
		allowSlowUpload(s, req.Message)
		for _, req.Format = range formats {
			if result, err = c.Verify(s.Ctx, s.Arg(0), req); err != nil {
				return err
			}
			if result.State != "" { // a version made the signature
				return verdict(s, result)
			}
		}
	}
	return verdict(s, result)
}

// algorithmsFor returns the algorithms of a key's versions that could have created sig, or else the
// key's own. It keeps a file from being uploaded for an older, classical signature.
func algorithmsFor(k *wire.Key, sig signature) []lifecycle.Algorithm {
	algs := []lifecycle.Algorithm{k.Alg}
	for _, v := range k.Versions {
		if v.Alg != "" && !slices.Contains(algs, v.Alg) {
			algs = append(algs, v.Alg)
		}
	}
	algs = slices.DeleteFunc(algs, func(alg lifecycle.Algorithm) bool { return alg.IsMLDSA() != isMLDSA(sig.bytes) })
	if len(algs) == 0 {
		return []lifecycle.Algorithm{k.Alg}
	}
	return algs
}

// inputsOf is inputOf for a key whose versions may have several algorithms. It reads in once, and
// returns each form of it that one of them could have signed.
func inputsOf(in io.Reader, algs []lifecycle.Algorithm, isDigest, isJWS bool) ([]wire.SignRequest, error) {
	if len(algs) == 1 || isJWS {
		input, err := inputOf(in, algs[0], isDigest, isJWS)
		return []wire.SignRequest{input}, err
	}
	if isDigest {
		input, err := digestOf(in, "")
		return []wire.SignRequest{input}, err
	}
	hashes, limit := map[lifecycle.Hash]hash.Hash{}, -1
	var writers []io.Writer
	for _, alg := range algs {
		if h := newHash(alg); h == nil {
			limit = max(limit, alg.MaxMessageBytes())
		} else if hashes[alg.Hash()] == nil {
			hashes[alg.Hash()], writers = h, append(writers, h)
		}
	}
	in = io.TeeReader(in, io.MultiWriter(writers...))
	message, err := io.ReadAll(io.LimitReader(in, int64(limit+1)))
	if err == nil {
		_, err = io.Copy(io.Discard, in)
	}
	if err != nil {
		return nil, fmt.Errorf("read the input: %w", err)
	}
	var inputs []wire.SignRequest
	for _, name := range slices.Sorted(maps.Keys(hashes)) {
		inputs = append(inputs, wire.SignRequest{Digest: hashes[name].Sum(nil), Hash: name})
	}
	if len(message) <= limit {
		inputs = append(inputs, wire.SignRequest{Message: message})
	}
	if len(inputs) == 0 {
		return nil, wire.Errorf(wire.TooLarge, "the message has more than %d bytes, so this key cannot have signed it", limit)
	}
	return inputs, nil
}

// verdict prints the result. A signature that does not verify exits with code 5.
func verdict(s *cmdutil.Session, r *wire.Verification) error {
	signedBy, err := confirm(s, r)
	if err != nil {
		return err
	}
	if r.Valid {
		return showVerification(s, r, signedBy)
	}
	return errors.Join(showVerification(s, r, signedBy), cmdutil.CheckFailedf("not valid: %s", cmp.Or(string(r.Why), r.Status)))
}

// confirm asks a public listener for the signed status of the kid, if one is known: unlike
// the API's answer, it can be verified. It returns the node that signed it, "" if no listener
// is known.
func confirm(s *cmdutil.Session, r *wire.Verification) (signedBy string, err error) {
	if !r.Valid || len(s.Profile.Public) == 0 || s.Profile.CA == "" {
		return "", nil
	}
	status, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).KIDStatus, string(r.KID)))
	if err != nil {
		return "", cmdutil.VerificationError(err)
	}
	if r.Status = status.Status; !status.Good() {
		r.Valid, r.Why = false, wire.Text("the key's signed status is "+status.Status)
	}
	return status.Node, nil
}

func showVerification(s *cmdutil.Session, r *wire.Verification, signedBy string) error {
	v := output.View{Value: r, Names: []string{string(r.KID)}}
	v.AddField("signature", validWord(r.Valid))
	v.AddField("key", r.Key)
	v.AddField("version", output.Number(r.Version))
	v.AddField("kid", string(r.KID))
	v.AddField("node", string(r.Node))
	v.AddField("state", string(r.State))
	if signedBy == "" {
		v.AddField("status", r.Status)
	} else {
		v.AddField("status", fmt.Sprintf("%s (signed by %s, verified)", r.Status, signedBy))
	}
	v.AddField("why", string(r.Why))
	if r.Record != nil {
		v.AddField("record", recordLine(r.Record))
	}
	if r.Canary != nil {
		v.AddField("canary for", fmt.Sprintf("%s, instance %s", r.Canary.Consumer, r.Canary.Instance))
	}
	if len(r.Claims) > 0 {
		v.AddField("claims", string(r.Claims))
	}
	if r.AsOf != 0 {
		v.AddField("as of", fmt.Sprintf("%s (%s)", r.AsOf, r.Freshness))
	}
	if r.Valid {
		v.Summary = validSummary(r)
	}
	return s.Print(v)
}

// validSummary describes a valid signature. An invalid one shows every field instead.
func validSummary(r *wire.Verification) *output.Summary {
	sum := &output.Summary{Status: output.Done, Sentence: fmt.Sprintf("The signature is valid. It is from version %d of %s, which is %s.", r.Version, r.Key, r.State)}
	if r.Record != nil {
		sum.AddField("Record", recordLine(r.Record))
		if r.Record.State != wire.SignatureRecorded {
			sum.Status = output.Warning
		}
	}
	if r.Canary != nil {
		sum.AddField("Canary for", r.Canary.Consumer+", instance "+r.Canary.Instance)
	}
	sum.AddField("Claims", string(r.Claims))
	sum.Warn(string(r.Why))
	if r.Freshness == wire.Stale {
		sum.Warn("This is the state at " + r.AsOf.String() + ", and the key may have been revoked since.")
	}
	return sum
}

// recordLine says which log entry records a strict signature.
func recordLine(r *wire.SignatureRecord) string {
	switch r.State {
	case wire.SignatureRecorded:
		line := fmt.Sprintf("entry %d, %s", r.Index, r.At)
		if r.By != "" {
			line += fmt.Sprintf(", asked for by %s (request %s)", r.By, r.RequestID)
		}
		if r.Stands != "" {
			line += fmt.Sprintf(": %s the key was compromised (%s)", r.Stands, r.CompromisedSince)
		}
		if r.Why != "" {
			line += "; " + string(r.Why)
		}
		return line
	case wire.SignatureNotRecorded:
		if r.Why != "" {
			return "not recorded: " + string(r.Why)
		}
		return "NOT RECORDED: this cluster did not release it"
	}
	return "unknown: " + string(r.Why)
}

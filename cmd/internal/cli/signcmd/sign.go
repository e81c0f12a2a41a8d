package signcmd

import (
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdSign returns the sign command.
func NewCmdSign() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "sign",
		Args:     "KEY",
		Category: cmdutil.CategoryKeys,
		Summary:  "sign a file or a digest",
		Description: `
			Chancery signs exactly the input bytes, and adds no prefix to them. By default, the
			signature is printed as base64. With --out, the command writes a binary file: DER for
			ECDSA keys, and raw bytes for other keys. A file that has a base64 signature or a JWS keeps
			that format, and a new one whose name ends in .jws gets a JWS.

			ECDSA and RSA keys sign a digest, so the input may have any size. EdDSA keys sign up to
			64 KiB. ML-DSA keys sign up to 48 MiB, which the command uploads to a node. The default
			timeout does not interrupt an upload that makes progress.`,
		Examples: []string{
			"chancery sign ci --in hello.txt --out hello.sig",
			"tar c src | chancery sign ci --in - --out src.sig",
		},
		Flags: []cmdutil.Flag{
			cmdutil.BinaryFile("in", "sign `FILE`, or - for stdin").Required(),
			cmdutil.OutputFile("out", "write the signature to `FILE`").DefaultText("stdout"),
			cmdutil.Enum("format", "encode the signature as `FORMAT`",
				wire.FormatDER, wire.FormatRaw, wire.FormatBase64, wire.FormatJWS).AllowEmpty(),
			cmdutil.Bool("digest", "treat the input as a precomputed digest, in binary or hex"),
			cmdutil.OutputFile("bundle", "write a JSON bundle with the signature, key ID and digest to `FILE`"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Sentence: "Signed {name}",
		Run:      sign,
	}
}

func sign(s *cmdutil.Session) error {
	format := cmp.Or(s.String("format"), signatureFormat(s.String("out")))
	in, err := s.Open(s.String("in"))
	if err != nil {
		return err
	}
	defer in.Close()
	for _, out := range []string{s.String("out"), s.String("bundle")} {
		if cmdutil.SameFile(s.String("in"), out) {
			return cmdutil.Usagef("%s is the input file: choose another file for the signature", out)
		}
	}
	if err := s.ProtectKeys(s.String("out"), s.String("bundle")); err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	alg, err := algorithmOf(s, c, s.Arg(0))
	if err != nil {
		return err
	}
	req, err := inputOf(in, alg, s.Bool("digest"), format == wire.FormatJWS)
	if err != nil {
		return err
	}
	if req.Format = format; format == wire.FormatBase64 {
		req.Format = ""
	}
	allowSlowUpload(s, req.Message)
	sig, err := c.Sign(s.Ctx, s.Arg(0), req, s.ChangeOptions()...)
	if err != nil {
		return err
	}
	if bundle := s.String("bundle"); bundle != "" {
		b, err := json.MarshalIndent(signatureBundle{Bundle: 1, Digest: req.Digest, Signature: sig}, "", "  ")
		if err != nil {
			return fmt.Errorf("encode the bundle: %w", err)
		}
		if err := s.WriteFile(bundle, append(b, '\n'), 0o644); err != nil {
			return err
		}
	}
	return putSignature(s, sig, format)
}

// allowSlowUpload adds the longest time that a node allows for a large message to the default timeout.
// The SDK still gives up on a node that makes no progress.
func allowSlowUpload(s *cmdutil.Session, message []byte) {
	if len(message) > wire.MaxMessageBytes {
		s.SetTimeout(s.Timeout + time.Duration(len(message)/wire.UploadStepBytes+2)*wire.BodyTimeout)
	}
}

// signatureBundle is the file that `sign --bundle` writes and `verify --sig` reads.
type signatureBundle struct {
	Bundle    int             `json:"chancery_bundle"`
	Digest    []byte          `json:"digest,omitempty"`
	Signature *wire.Signature `json:"signature"`
}

func putSignature(s *cmdutil.Session, sig *wire.Signature, format string) error {
	body := sig.Signature
	switch format {
	case wire.FormatJWS:
		body = []byte(sig.JWS + "\n")
	case wire.FormatBase64:
		body = []byte(base64.StdEncoding.EncodeToString(sig.Signature) + "\n")
	}
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		if out := s.String("out"); out != "" {
			if err := s.WriteFile(out, body, 0o644); err != nil {
				return err
			}
		}
		return s.Print(output.View{Value: sig})
	}
	s.Receiptf("signed by %s version %d on %s, kid %s%s", sig.Key, sig.Version, sig.Node, sig.KID, recordedAt(sig.RecordIndex))
	if err := s.WriteFile(s.String("out"), body, 0o644); err != nil {
		return err
	}
	input := s.String("in")
	if input == "" || input == "-" {
		input = "the input"
	}
	sum := s.Summary(fmt.Sprintf("%s with version %d of %s", input, sig.Version, sig.Key))
	if out := s.String("out"); out != "-" {
		sum.AddField("Signature", out)
	}
	sum.AddField("Bundle", s.String("bundle"))
	s.Announce(sum)
	return nil
}

// recordedAt says which log entry records a strict signature.
func recordedAt(index uint64) string {
	if index == 0 {
		return ""
	}
	return fmt.Sprintf(", recorded at index %d", index)
}

// algorithmOf asks for the algorithm of a key. It returns "" for a caller who may sign but
// not read the key, and if the policy forbids the algorithm's digests. The input is then sent as a message.
func algorithmOf(s *cmdutil.Session, c *client.Client, key string) (lifecycle.Algorithm, error) {
	k, err := c.Key(s.Ctx, key)
	switch {
	case wire.CodeOf(err) == wire.Denied:
		return "", nil
	case err != nil:
		return "", err
	}
	switch {
	case k.Purpose.SignsTokens():
		return "", wire.Errorf(wire.WrongPurpose, "key %s has purpose %s and signs only JWTs", key, k.Purpose).
			WithHint("chancery jwt sign %s --claims FILE", key)
	case !k.Purpose.SignsBytes():
		return "", wire.Errorf(wire.WrongPurpose, "key %s has purpose %s and cannot sign arbitrary data", key, k.Purpose).
			WithHint("create a key with --purpose artifact")
	case k.Policy != nil && !k.Alg.SignsMessages() && k.Policy.Allows(lifecycle.InputMessage) && !k.Policy.Allows(lifecycle.InputDigest):
		return "", nil
	}
	return k.Alg, nil
}

// inputOf builds the request: the digest of the input, whatever its size, or the message
// itself for EdDSA and ML-DSA, for a JWS and for an unknown algorithm.
func inputOf(in io.Reader, alg lifecycle.Algorithm, isDigest, isJWS bool) (wire.SignRequest, error) {
	h := newHash(alg)
	switch {
	case isDigest && (alg.SignsMessages() || isJWS):
		return wire.SignRequest{}, cmdutil.Usagef("--digest cannot be used with EdDSA, ML-DSA or --format jws, which sign the whole message")
	case isDigest:
		req, err := digestOf(in, alg.Hash())
		req.Hash = alg.Hash() // if that is unknown, the node requires the key's own, which verify checks
		return req, err
	case h == nil || isJWS:
		limit := wire.MaxMessageBytes
		if !isJWS && (alg.IsMLDSA() || alg == "") { // the node checks an unknown algorithm before the upload
			limit = wire.MaxUploadBytes
		}
		b, err := readMessage(in, limit)
		return wire.SignRequest{Message: b}, err
	}
	if _, err := io.Copy(h, in); err != nil {
		return wire.SignRequest{}, fmt.Errorf("read the input: %w", err)
	}
	return wire.SignRequest{Digest: h.Sum(nil), Hash: alg.Hash()}, nil
}

// readMessage reads an input that is signed as a whole. The result is not nil, even if it is empty.
func readMessage(in io.Reader, limit int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(in, int64(limit)+1))
	if err != nil {
		return nil, fmt.Errorf("read the input: %w", err)
	}
	if len(b) > limit {
		return nil, wire.Errorf(wire.TooLarge, "the message has more than %d bytes, and this key or format signs messages, not digests", limit).
			WithHint("sign and verify a file that contains its checksum instead, or use a key with another algorithm")
	}
	return b, nil
}

// newHash returns the hash function of an algorithm, or nil if it has none.
func newHash(alg lifecycle.Algorithm) hash.Hash {
	switch alg.Hash() {
	case lifecycle.SHA256:
		return sha256.New()
	case lifecycle.SHA384:
		return sha512.New384()
	}
	return nil
}

// hexDigest finds a SHA-256 or SHA-384 digest in the output of sha256sum, openssl, PowerShell
// or BSD tools.
var hexDigest = regexp.MustCompile(`\b(?:[0-9A-Fa-f]{96}|[0-9A-Fa-f]{64})\b`)

// maxDigestFile is far more than a tool prints about one file.
const maxDigestFile = 64 << 10

// digestOf reads one digest, in bytes or in hex.
func digestOf(in io.Reader, want lifecycle.Hash) (wire.SignRequest, error) {
	b, err := io.ReadAll(io.LimitReader(in, maxDigestFile))
	if err != nil {
		return wire.SignRequest{}, fmt.Errorf("read the digest: %w", err)
	}
	if text, err := userinput.Text("the input", b); err == nil && len(b) != lifecycle.SHA256.Size() && len(b) != lifecycle.SHA384.Size() {
		found := hexDigest.FindAllString(strings.ToLower(text), -1)
		slices.Sort(found)
		if found = slices.Compact(found); len(found) > 1 {
			return wire.SignRequest{}, wire.Errorf(wire.BadDigest, "the input lists %d digests, but --digest signs only one", len(found)).
				WithHint("omit --digest to sign the list itself")
		}
		if len(found) == 1 {
			if b, err = hex.DecodeString(found[0]); err != nil {
				return wire.SignRequest{}, fmt.Errorf("read the digest: %w", err)
			}
		}
	}
	if want == "" { // the algorithm is unknown
		if want = lifecycle.SHA256; len(b) == lifecycle.SHA384.Size() {
			want = lifecycle.SHA384
		}
	}
	if len(b) != want.Size() {
		return wire.SignRequest{}, wire.Errorf(wire.BadDigest, "the digest has %d bytes, %s has %d", len(b), want, want.Size())
	}
	return wire.SignRequest{Digest: b, Hash: want}, nil
}

package scan

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"iter"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// The functions in this file derive a private key's public key from its private part. The stored copy
// may be absent, or may have been changed to hide whose key it is.

const maxRSABits = 16384

var curves = map[string]elliptic.Curve{
	"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521(),
	"nistp256": elliptic.P256(), "nistp384": elliptic.P384(), "nistp521": elliptic.P521(),
}

// otherJWKCurves are the registered curves whose keys the scanner cannot read.
var otherJWKCurves = []string{"secp256k1", "Ed448", "X25519", "X448"}

// key adds a key, unless public is nil or of an unsupported type.
func (f *finder) key(kind Kind, public crypto.PublicKey) bool {
	if _, ok := public.(untested); ok {
		f.add(Find{Kind: Unreadable, Problem: "an RSA private key of more than 4096 bits lacks its primes"})
		return true
	}
	find := withKey(Find{Kind: kind}, public)
	if find.SPKI != nil {
		f.add(find)
	}
	return find.SPKI != nil
}

func withKey(find Find, public crypto.PublicKey) Find {
	if spki, err := pqx509.MarshalPKIXPublicKey(public); err == nil {
		find.SPKI = spki
	}
	if key, err := ssh.NewPublicKey(public); err == nil {
		find.SSHKey = key.Marshal()
	}
	return find
}

func ed25519Key(seed []byte) crypto.PublicKey {
	if len(seed) != ed25519.SeedSize {
		return nil
	}
	return ed25519.NewKeyFromSeed(seed).Public()
}

func ecdsaKey(curve elliptic.Curve, d []byte) crypto.PublicKey {
	if curve == nil {
		return nil
	}
	size, scalar := (curve.Params().BitSize+7)/8, new(big.Int).SetBytes(d)
	if scalar.BitLen() > 8*size || scalar.BitLen() < 4*size { // a short one is a placeholder
		return nil
	}
	key, err := ecdsa.ParseRawPrivateKey(curve, scalar.FillBytes(make([]byte, size)))
	if err != nil {
		return nil
	}
	return key.Public()
}

func rsaPublicKey(n, e *big.Int) crypto.PublicKey {
	if n.Sign() <= 0 || n.BitLen() > maxRSABits || !e.IsInt64() || e.Int64() < 3 || e.Int64() > math.MaxInt32 {
		return nil
	}
	return &rsa.PublicKey{N: n, E: int(e.Int64())}
}

// untested stands for the public key of a private key that is too costly to test.
type untested struct{}

// rsaKey returns the public key that the primes belong to, or else the one that d belongs to. Absent
// numbers are zero.
func rsaKey(n, e, d, p, q *big.Int) crypto.PublicKey {
	const minPrimeBits, maxExpBits = 256, 4096
	switch {
	case max(n.BitLen(), d.BitLen(), p.BitLen(), q.BitLen()) > maxRSABits:
		return nil
	case p.BitLen() >= minPrimeBits && q.BitLen() >= minPrimeBits:
		if product := new(big.Int).Mul(p, q); n.Sign() == 0 || new(big.Int).Mod(n, product).Sign() != 0 { // n may have a third prime
			n = product
		}
		if rsaPublicKey(n, e) == nil {
			e = big.NewInt(65537)
		}
	case d.Sign() <= 0 || d.BitLen() < minPrimeBits || d.Cmp(n) >= 0 || rsaPublicKey(n, e) == nil:
		return nil
	case n.BitLen() > maxExpBits:
		return untested{}
	case new(big.Int).Exp(big.NewInt(2), new(big.Int).Mul(e, d), n).Cmp(big.NewInt(2)) != 0:
		return nil
	}
	return rsaPublicKey(n, e)
}

// unsupportedKey lists a private key that cannot be the cluster's, if the caller wants all keys.
func (f *finder) unsupportedKey(algorithm string) {
	if f.allKeys {
		f.add(Find{Kind: Unsupported, Problem: "a private key uses " + algorithm + ", which is not supported; check by hand what trusts it"})
	}
}

const damagedDER = "a private key is damaged, or of an unsupported type"

// privateDER reads PKCS#8, PKCS#1 or SEC 1.
func (f *finder) privateDER(der []byte) bool {
	var fields cryptobyte.String
	if in := cryptobyte.String(der); !in.ReadASN1(&fields, asn1.SEQUENCE) || !fields.SkipASN1(asn1.INTEGER) {
		return false
	}
	pkcs1 := fields
	if fields.SkipOptionalASN1(asn1.SEQUENCE) && fields.PeekASN1Tag(asn1.OCTET_STRING) {
		var inner cryptobyte.String
		_ = fields.ReadASN1(&inner, asn1.OCTET_STRING) && inner.ReadASN1(&pkcs1, asn1.SEQUENCE) && pkcs1.SkipASN1(asn1.INTEGER)
	} else if !pkcs1.PeekASN1Tag(asn1.INTEGER) {
		return false // something else that begins with a version
	}
	var n, e, d, p, q big.Int
	if pkcs1.ReadASN1Integer(&n) && pkcs1.ReadASN1Integer(&e) && pkcs1.ReadASN1Integer(&d) && pkcs1.ReadASN1Integer(&p) && pkcs1.ReadASN1Integer(&q) {
		if pkcs1.Empty() { // a DSA key ends here
			f.unsupportedKey("DSA")
			return true
		}
		return f.key(PrivateKey, rsaKey(&n, &e, &d, &p, &q))
	}
	if key, err := userinput.PrivateKey("", der); err == nil {
		return f.key(PrivateKey, key.Public())
	}
	f.add(Find{Kind: Unreadable, Problem: damagedDER})
	return true
}

const openSSHMagic = "openssh-key-v1\x00"

// openSSH reads a private key in the format of OpenSSH's PROTOCOL.key.
func (f *finder) openSSH(data []byte) bool {
	var file struct {
		Cipher, KDF, Options string
		Count                uint32
		Public, Private      []byte
		Rest                 []byte `ssh:"rest"`
	}
	if ssh.Unmarshal(data[len(openSSHMagic):], &file) != nil {
		return false
	}
	if file.Cipher != "none" {
		var bcrypt struct {
			Salt   string
			Rounds uint32
		}
		if f.inContainer() && ssh.Unmarshal([]byte(file.Options), &bcrypt) == nil && bcrypt.Rounds > maxBcryptRounds {
			f.add(tooCostly)
		} else if f.encrypted("OPENSSH PRIVATE KEY", nil, data) {
			return true
		}
		if f.sshKey(file.Public) {
			f.finds[len(f.finds)-1].Locked = true
		}
		return true
	}
	in := cryptobyte.String(file.Private)
	in.Skip(8) // check numbers
	next := func() (field []byte) {
		var n uint32
		_ = in.ReadUint32(&n) && in.ReadBytes(&field, int(n))
		return field
	}
	number := func() *big.Int { return new(big.Int).SetBytes(next()) }
	switch algorithm := string(next()); {
	case algorithm == ssh.KeyAlgoED25519:
		_, pair := next(), next()
		return f.key(PrivateKey, ed25519Key(pair[:len(pair)/2]))
	case strings.HasPrefix(algorithm, "ecdsa-"):
		curve, _, d := next(), next(), next()
		return f.key(PrivateKey, ecdsaKey(curves[string(curve)], d))
	case algorithm == ssh.KeyAlgoRSA:
		n, e, d, _, p, q := number(), number(), number(), next(), number(), number()
		return f.key(PrivateKey, rsaKey(n, e, d, p, q))
	case algorithm == "ssh-dss":
		f.unsupportedKey("DSA")
		return f.sshKey(file.Public)
	case strings.HasPrefix(algorithm, "sk-"): // a FIDO key's secret is in the device
		return f.sshKey(file.Public)
	}
	return false
}

// sshKey reads a public key or certificate in SSH wire format.
func (f *finder) sshKey(blob []byte) bool {
	key, err := userinput.ParseSSHKey(blob)
	if err != nil {
		return false
	}
	find := Find{Kind: PublicKey}
	if cert, ok := key.(*ssh.Certificate); ok {
		find, key = Find{Kind: Certificate, SSHCertificate: bytes.Clone(blob)}, cert.Key
	}
	if key, ok := key.(ssh.CryptoPublicKey); ok {
		find = withKey(find, key.CryptoPublicKey())
	}
	find.SSHKey = key.Marshal()
	f.add(find)
	return true
}

// jwkMembers yields the members of a line that may describe a key, in JSON, YAML or TOML.
func jwkMembers(line []byte) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for i := bytes.IndexAny(line, ":="); i >= 0; i = bytes.IndexAny(line, ":=") {
			before := bytes.TrimRight(line[:i], "\\\"' \t")
			name := string(bytes.TrimLeft(before[urlBase64.start(before, len(before)):], "-"))
			line = bytes.TrimLeft(line[i+1:], "\\ \t")
			value := bytes.TrimLeft(line, `"'`)
			end := anyBase64.end(value, 0)
			for hasPrefix(value[end:], `\/`) {
				end = anyBase64.end(value, end+1)
			}
			quoted := len(value) < len(line)
			if isKeyMember(name, value[:end], quoted) && !yield(name, string(value[:end])) {
				return
			}
		}
	}
}

// isKeyMember distinguishes a JWK's members from other settings with these short names.
func isKeyMember(name string, value []byte, quoted bool) bool {
	switch name {
	case "kty", "crv":
		return len(value) > 0 && string(value) != "null"
	case "alg":
		return hasPrefix(value, "ML-DSA")
	case "e":
		return (quoted && len(value) > 0) || string(value) == "AQAB"
	case "x", "y", "d", "n", "p", "q", "pub", "priv":
		return len(value) >= minRun/2
	}
	return false
}

// jwkList reads the keys in lines. Without braces, a key ends before a member that does not fit, or
// where an item of a YAML list or a TOML table begins.
func (f *finder) jwkList(lines iter.Seq[[]byte]) {
	members := map[string]string{}
	flush := func() {
		private, public := jwkKeys(members)
		if curve := members["crv"]; members["d"] != "" && slices.Contains(otherJWKCurves, curve) {
			f.unsupportedKey(curve)
		}
		// A public half that belongs to another key is a find of its own.
		if !f.key(PrivateKey, private) || !bytes.Equal(f.finds[len(f.finds)-1].SPKI, withKey(Find{}, public).SPKI) {
			f.key(PublicKey, public)
		}
		clear(members)
	}
	afterDash := false // in a diff, each removed line has one
	for line := range lines {
		line = bytes.TrimLeft(line, "+ ")
		if len(members) > 0 && !afterDash && listItem.Match(line) {
			flush()
		}
		afterDash = hasPrefix(line, "-")
		for name, value := range jwkMembers(line) {
			if beginsNextKey(name, members) {
				flush()
			}
			members[name] = value
		}
	}
	flush()
}

func beginsNextKey(name string, members map[string]string) bool {
	if _, repeated := members[name]; repeated {
		return true
	}
	switch members["kty"] {
	case "RSA":
		return name == "crv" && members["n"] != ""
	case "EC", "OKP":
		return (name == "e" || name == "n") && members["x"] != ""
	}
	return false
}

var listItem = regexp.MustCompile(`^(?:- \w+:|\[+[\w.-]+\]+\s*$)`)

// jwk reads the JWK around the word kty at text[i], and returns its end. It begins at or after from. It need
// not be valid JSON, because it may be inside a string, a program or a diff.
func (f *finder) jwk(text []byte, from, i int) (end int) {
	const maxHalf = 32 << 10
	if alphanumeric[lastByte(text[:i])] || anyBase64.end(text[:min(i+4, len(text))], i) > i+3 {
		return from
	}
	f.offset = i
	if text[from] != '}' { // the previous call may have stopped within a key
		from = 0
	}
	from, end = max(from, i-maxHalf), min(i+maxHalf, len(text))
	from += max(0, bytes.LastIndexByte(text[from:i], '{'))
	if n := bytes.IndexByte(text[i:end], '}'); n >= 0 {
		end = i + n
	}
	object, sides := text[from:end], []byte{notDiff}
	if bytes.Contains(object, []byte{'\n', oldSide}) && bytes.Contains(object, []byte{'\n', newSide}) {
		sides = []byte{oldSide, newSide}
	}
	for _, side := range sides {
		f.jwkList(linesOf(object, side))
	}
	if end == i+maxHalf {
		return i + maxHalf/2
	}
	return end
}

var toStdBase64 = strings.NewReplacer("-", "+", "_", "/", `\`, "")

// jwkKeys returns the public keys of a JWK's private and public members. Either may be nil.
func jwkKeys(members map[string]string) (private, public crypto.PublicKey) {
	value := func(name string) []byte { return decode([]byte(toStdBase64.Replace(members[name]))) }
	number := func(name string) *big.Int { return new(big.Int).SetBytes(value(name)) }
	params, isMLDSA := userinput.MLDSAParameters(members["alg"])
	switch curve := curves[members["crv"]]; {
	case members["kty"] == "RSA":
		return rsaKey(number("n"), number("e"), number("d"), number("p"), number("q")), rsaPublicKey(number("n"), number("e"))
	case members["crv"] == "Ed25519":
		if x := value("x"); len(x) == ed25519.PublicKeySize {
			public = ed25519.PublicKey(x)
		}
		return ed25519Key(value("d")), public
	case curve != nil:
		size := (curve.Params().BitSize + 7) / 8
		if x, y := number("x"), number("y"); max(x.BitLen(), y.BitLen()) <= 8*size {
			point := append(append([]byte{4}, x.FillBytes(make([]byte, size))...), y.FillBytes(make([]byte, size))...)
			if key, err := ecdsa.ParseUncompressedPublicKey(curve, point); err == nil {
				public = key
			}
		}
		return ecdsaKey(curve, value("d")), public
	case isMLDSA:
		if key, err := mldsa.NewPrivateKey(params, value("priv")); err == nil {
			private = key.PublicKey()
		}
		if key, err := mldsa.NewPublicKey(params, value("pub")); err == nil {
			public = key
		}
	}
	return private, public
}

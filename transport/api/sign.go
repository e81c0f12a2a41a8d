package api

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("key.sign", wire.PathSign, "Sign a message, a digest, or many", (*call).signBytes).ofKind(sign, wire.MaxBatchBytes).answers(of[wire.Signature]()).orAnswers(of[wire.Signatures]()).
		orUpload(upload{admit: (*call).admitSign, handle: (*call).signUpload}))
	declare(posting("key.jwt", wire.PathJWT, "Sign a token", (*call).signToken).ofKind(sign, wire.MaxSignBytes).answers(of[wire.JWT]()))
	declare(posting("key.verify", wire.PathVerify, "Verify a signature or a token", (*call).verify).ofKind(read, wire.MaxSignBytes).answers(of[wire.Verification]()).
		orUpload(upload{admit: (*call).admitVerify, handle: (*call).verifyUpload, hasSignature: true}))
}

// signRequest returns the request in the form of the signer.
func (c *call) signRequest() signing.Request {
	return signing.Request{Caller: c.caller, ID: c.requestID, Key: c.name(), ReceivedAt: c.receivedAt, KIDPrefix: c.signsWith.kid}
}

func (c *call) signBytes(in *wire.SignRequest) (any, error) {
	if c.Signer == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node does not sign").WithHint("try another node")
	}
	inputs, err := signInputs(in, len(c.body))
	if err != nil {
		return nil, err
	}
	k := c.snap.Key(lifecycle.KeyID(c.name()))
	if k == nil {
		// Only callers who may use a key learn whether it exists, so the signer returns the
		// error.
		_, err := c.Signer.Sign(c.r.Context(), c.signRequest(), inputs)
		return nil, err
	}
	format, err := signFormat(k.Alg, in.Format)
	if err != nil {
		return nil, err
	}
	c.signsWith = keyChoice{key: k.ID, kid: in.KID}
	if err := c.pinned(k, in.KID); err != nil {
		return nil, err
	}
	var items []signing.Item
	if format == wire.FormatJWS {
		items, err = c.Signer.SignJWS(c.r.Context(), c.signRequest(), inputs)
	} else {
		items, err = c.Signer.Sign(c.r.Context(), c.signRequest(), inputs)
	}
	if err != nil {
		return nil, err
	}
	if format, err = signFormat(items[0].Alg, in.Format); err != nil { // a version with another algorithm may have been activated
		return nil, err
	}
	if err := transport.BoundRelease(c.w, c.Signer, items[0].Deadline); err != nil {
		return nil, err
	}
	for i := range items {
		c.recorded = max(c.recorded, items[i].RecordIndex)
	}
	if in.Items == nil {
		return c.oneSignature(items[0], format)
	}
	return c.manySignatures(items, format)
}

// admitSign checks an upload to sign before its message is read.
func (c *call) admitSign(size int64) error {
	if c.Signer == nil {
		return wire.Errorf(wire.NotAvailable, "this node does not sign").WithHint("try another node")
	}
	kid, format := c.query.Get(wire.QueryKID), c.query.Get(queryFormat)
	if format == wire.FormatJWS {
		return wire.Errorf(wire.Invalid, "an upload cannot be signed as a JWS").WithHint("send the message in JSON")
	}
	c.signsWith = keyChoice{key: lifecycle.KeyID(c.name()), kid: kid}
	if err := c.Signer.CheckMessage(c.signRequest(), size); err != nil {
		return err
	}
	k, err := authority.FindKey(c.snap.View, c.name())
	if err != nil {
		return err
	}
	if _, err := signFormat(k.Alg, format); err != nil {
		return err
	}
	return c.pinned(k, kid)
}

func (c *call) signUpload(message []byte) (any, error) {
	return c.signBytes(&wire.SignRequest{Message: message, Format: c.query.Get(queryFormat), KID: c.query.Get(wire.QueryKID)})
}

// signInputs reads one input or a batch.
func signInputs(in *wire.SignRequest, size int) ([]signing.Input, error) {
	if in.Items == nil {
		if size > wire.MaxSignBytes {
			return nil, wire.Errorf(wire.TooLarge, "the body has more than %d bytes", wire.MaxSignBytes).WithHint(largeMessageHint)
		}
		return []signing.Input{{Message: in.Message, Digest: in.Digest, Hash: in.Hash}}, nil
	}
	if in.Message != nil || in.Digest != nil || in.Hash != "" {
		return nil, wire.Errorf(wire.Invalid, "send either one message or digest, or items")
	}
	if len(in.Items) == 0 || len(in.Items) > wire.MaxBatchItems {
		return nil, wire.Errorf(wire.Invalid, "%d items: send 1 to %d", len(in.Items), wire.MaxBatchItems)
	}
	out := make([]signing.Input, len(in.Items))
	for i, item := range in.Items {
		out[i] = signing.Input{Message: item.Message, Digest: item.Digest, Hash: item.Hash}
	}
	return out, nil
}

// signFormat returns the encoding of the signature.
func signFormat(alg lifecycle.Algorithm, asked string) (string, error) {
	ecdsa := alg == lifecycle.ES256 || alg == lifecycle.ES384
	switch {
	case asked == "" && ecdsa, asked == wire.FormatDER && ecdsa:
		return wire.FormatDER, nil
	case asked == "", asked == wire.FormatRaw:
		return wire.FormatRaw, nil
	case asked == wire.FormatJWS:
		return wire.FormatJWS, nil
	case asked == wire.FormatDER:
		return "", wire.Errorf(wire.Invalid, "%s signatures have no DER form", alg).WithHint("--format raw")
	}
	return "", wire.Errorf(wire.Invalid, "unknown signature format %.20q: choose der, raw or jws", asked)
}

// pinned refuses the request if another instance than the requested one would sign.
func (c *call) pinned(k *lifecycle.Key, kid string) error {
	if kid == "" {
		return nil
	}
	i := c.snap.Instance(k.ID, k.Active, c.Service.Ledger().NodeID())
	if len(kid) < publish.MinKIDPrefix || i == nil || !strings.HasPrefix(i.KID, kid) {
		return wire.Errorf(wire.InstanceNotHere, "this node does not sign with the instance %.50q", kid).WithHint("chancery key show %s", k.ID)
	}
	return nil
}

// oneSignature encodes the answer without encoding/json, because it is the most frequent one.
func (c *call) oneSignature(s signing.Item, format string) (any, error) {
	sig, err := encodeSignature(s, format)
	if err != nil {
		return nil, err
	}
	b := make([]byte, 0, 768)
	b = append(append(append(b, `{"key":"`...), s.Key...), `","version":`...)
	b = strconv.AppendUint(b, s.Version, 10)
	b = append(append(append(b, `,"kid":"`...), s.KID...), `","node":"`...)
	b = append(append(append(append(b, c.Node...), `","alg":"`...), s.Alg...), '"')
	if format == wire.FormatJWS {
		b = append(append(append(b, `,"jws":"`...), sig...), '"')
	} else {
		b = append(b, `,"signature":"`...)
		b = append(base64.StdEncoding.AppendEncode(b, sig), '"')
	}
	b = append(append(b, `,"format":"`...), format...)
	b = append(append(append(b, `","input":"`...), s.Kind...), `","hash":`...)
	if s.Hash == "" {
		b = append(b, "null"...)
	} else {
		b = append(append(append(b, '"'), s.Hash...), '"')
	}
	if s.RecordIndex != 0 {
		b = append(b, `,"strict":true,"record_index":`...)
		b = append(strconv.AppendUint(b, s.RecordIndex, 10), ',')
	} else {
		b = append(b, `,"strict":false,`...)
	}
	b = transport.AppendPosition(b, s.Position)
	b = append(append(append(b, `,"request_id":"`...), c.requestID...), "\"}\n"...)
	return raw{body: b}, nil
}

func (c *call) manySignatures(items []signing.Item, format string) (any, error) {
	out := wire.Signatures{Key: c.name(), Node: c.Node, Format: format, RequestID: c.requestID, Results: make([]wire.SignResult, len(items))}
	for i, it := range items {
		out.Version, out.Alg, out.Position = it.Version, it.Alg, transport.Position(it.Position)
		if it.Err != nil {
			out.Results[i].Error = transport.Failure(it.Err)
			if out.Results[i].Error.Code == wire.Internal {
				c.Logger.Error("sign an item", "request_id", c.requestID, "key", it.Key, "err", it.Err)
			}
			continue
		}
		sig, err := encodeSignature(it, format)
		if err != nil {
			return nil, err
		}
		out.Results[i].KID = it.KID
		out.Strict, out.RecordIndex = it.RecordIndex != 0, it.RecordIndex
		if format == wire.FormatJWS {
			out.Results[i].JWS = string(sig)
		} else {
			out.Results[i].Signature = sig
		}
	}
	return out, nil
}

func encodeSignature(s signing.Item, format string) ([]byte, error) {
	switch format {
	case wire.FormatRaw:
		return signing.JOSESignature(s.Alg, s.Bytes)
	case wire.FormatJWS:
		return s.JWS, nil
	}
	return s.Bytes, nil
}

func (c *call) signToken(in *wire.JWTRequest) (any, error) {
	if c.Signer == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node does not sign").WithHint("try another node")
	}
	if err := checkJWTRequest(in); err != nil {
		return nil, err
	}
	c.signsWith.key = lifecycle.KeyID(c.name())
	var t *signing.Token
	var err error
	if in.Payload != "" {
		t, err = c.Signer.SignJWTPayload(c.r.Context(), c.signRequest(), in.Payload, in.Type)
	} else {
		t, err = c.Signer.SignJWT(c.r.Context(), c.signRequest(), in.Claims, in.Type, in.TTL)
	}
	if err != nil {
		return nil, err
	}
	if err := transport.BoundRelease(c.w, c.Signer, t.Deadline); err != nil {
		return nil, err
	}
	c.recorded = t.RecordIndex
	return wire.JWT{Token: t.Compact, Key: string(t.Key), Version: t.Version, KID: t.HeaderKID, Node: c.Node, Alg: t.Alg, Type: t.Type,
		ExpiresAt: wire.Time(t.ExpiresAt), Strict: t.RecordIndex != 0, RecordIndex: t.RecordIndex, Position: transport.Position(t.Position), RequestID: c.requestID}, nil
}

// checkJWTRequest requires either claims or a payload.
func checkJWTRequest(in *wire.JWTRequest) error {
	if in.Payload != "" {
		hasClaims := len(in.Claims) > 0 && string(in.Claims) != "null" // the SDK encodes absent claims as null
		if hasClaims || in.TTL != 0 {
			return wire.Errorf(wire.Invalid, "payload cannot be combined with claims or ttl").WithHint("put all claims, including exp, in the payload")
		}
		return nil
	}
	if len(in.Claims) == 0 {
		return wire.Errorf(wire.Invalid, "claims are missing").WithHint(`send {"claims":{"sub":"build-7"}}`)
	}
	if in.TTL < 0 {
		return wire.Errorf(wire.Invalid, "ttl must not be negative")
	}
	return nil
}

func (c *call) verify(in *wire.VerifyRequest) (any, error) {
	id := lifecycle.KeyID(c.name())
	if err := c.may(permission.KeyVerify, id); err != nil {
		return nil, err
	}
	k, err := authority.FindKey(c.snap.View, c.name())
	if err != nil {
		return nil, err
	}
	var claims json.RawMessage
	algs := k.AllAlgorithms()
	if in.Token != "" {
		t, err := parseToken(in, k, c.snap.View)
		if err != nil {
			return c.verification(signing.Verdict{Key: k.ID, Why: err.Error()}, nil), nil
		}
		in.Message, in.Digest, in.Signature, in.KID, in.Format, claims = t.input, nil, t.signature, t.kid, wire.FormatRaw, t.claims
	}
	if (in.Message == nil) == (in.Digest == nil) || in.Signature == nil {
		return nil, wire.Errorf(wire.Invalid, "send message or digest with signature, or token")
	}
	if in.Digest != nil && !slices.ContainsFunc(algs, func(a lifecycle.Algorithm) bool {
		return cmp.Or(in.Hash, a.Hash()) == a.Hash() && len(in.Digest) == a.Hash().Size()
	}) {
		return nil, wire.Errorf(wire.BadDigest, "%s signs %s digests", k.ID, k.Alg.Hash())
	}
	if in.KID != "" && in.Token == "" {
		i, err := authority.FindInstance(c.snap.View, k.ID, in.KID)
		if err != nil {
			return nil, err
		}
		in.KID = i.KID
	}
	sigs := map[lifecycle.Algorithm][]byte{}
	for _, alg := range algs {
		if sigs[alg], err = derSignature(alg, in.Format, in.Signature); err != nil {
			return nil, err
		}
	}
	d, err := signing.VerifyEncoded(c.snap.View, k, in.KID, signing.Input{Message: in.Message, Digest: in.Digest, Hash: in.Hash},
		func(alg lifecycle.Algorithm) []byte { return sigs[alg] })
	if err != nil {
		return nil, err
	}
	if d.Trusted && claims != nil {
		if why := c.timely(claims); why != "" {
			d.Trusted, d.Why = false, why
		}
	}
	out := c.verification(d, claims)
	if d.Valid {
		if err := c.addRecord(&out, d, k, in.Message, sigs[k.ForVersion(d.Version).Alg]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// admitVerify checks an upload to verify before its message is read.
func (c *call) admitVerify(size int64) error {
	if err := c.may(permission.KeyVerify, lifecycle.KeyID(c.name())); err != nil {
		return err
	}
	k, err := authority.FindKey(c.snap.View, c.name())
	if err != nil {
		return err
	}
	in, err := c.uploadedSignature()
	if err != nil {
		return err
	}
	if _, err := derSignature(k.Alg, in.Format, in.Signature); err != nil {
		return err
	}
	if in.KID != "" {
		if _, err := authority.FindInstance(c.snap.View, k.ID, in.KID); err != nil {
			return err
		}
	}
	widest := slices.MaxFunc(k.AllAlgorithms(), func(a, b lifecycle.Algorithm) int { return cmp.Compare(a.MaxMessageBytes(), b.MaxMessageBytes()) })
	return signing.CheckMessageSize(widest, size)
}

func (c *call) verifyUpload(message []byte) (any, error) {
	in, err := c.uploadedSignature()
	if err != nil {
		return nil, err
	}
	in.Message = message
	return c.verify(in)
}

// uploadedSignature returns the request of an upload to verify, without the message.
func (c *call) uploadedSignature() (*wire.VerifyRequest, error) {
	values := c.r.Header[wire.HeaderMessageSignature]
	if len(values) == 1 {
		if sig, err := base64.StdEncoding.DecodeString(values[0]); err == nil && len(sig) > 0 {
			return &wire.VerifyRequest{Signature: sig, Format: c.query.Get(queryFormat), KID: c.query.Get(wire.QueryKID)}, nil
		}
	}
	return nil, wire.Errorf(wire.Invalid, "an upload to verify requires one %s header", wire.HeaderMessageSignature).WithHint("send the signature in it, as base64")
}

// derSignature converts r||s to the ASN.1 form that the verifier reads.
func derSignature(alg lifecycle.Algorithm, format string, sig []byte) ([]byte, error) {
	ecdsa := alg == lifecycle.ES256 || alg == lifecycle.ES384
	switch format {
	case "", wire.FormatDER:
		return sig, nil
	case wire.FormatRaw:
		if !ecdsa {
			return sig, nil
		}
		der, err := hsm.DERFromRaw(sig)
		if err != nil {
			return []byte{0}, nil // no algorithm makes such a signature, so it does not verify
		}
		return der, nil
	}
	return nil, wire.Errorf(wire.Invalid, "unknown signature format %.20q: choose der or raw", format)
}

func (c *call) verification(d signing.Verdict, claims json.RawMessage) wire.Verification {
	out := wire.Verification{Valid: d.Valid && d.Trusted, Key: string(d.Key), Version: d.Version, KID: wire.Text(c.snap.VerifierKID(d.KID)), Status: wire.Unknown,
		Why: wire.Text(d.Why), Position: transport.Position(c.snap.Position()), AsOf: wire.AsTime(c.snap.AsOf), Freshness: transport.FreshnessOf(c.snap)}
	if d.Valid {
		status := publish.KIDStatus(c.snap.View, d.KID, c.snap.Fresh && !c.snap.KeyAwaitsConfirmation(d.Key))
		out.State, out.Status = wire.Text(d.State.String()), string(status.Answer)
		out.Node = wire.Text(nodeName(c.snap.View, status.Node))
		if out.Valid && status.Answer != publish.Good {
			out.Valid, out.Why = false, wire.Text("the state of this node does not call the key good: "+string(status.Answer))
		}
		out.Claims = claims
	}
	return out
}

// token is a parsed compact JWS.
type token struct {
	input, signature []byte
	kid              string
	claims           json.RawMessage
}

// parseToken reads a compact JWS. The version of its kid determines the algorithm, and the header
// must agree with it.
func parseToken(in *wire.VerifyRequest, k *lifecycle.Key, v *state.View) (t token, err error) {
	parts := strings.Split(in.Token, ".")
	if len(in.Token) > wire.MaxCompactJWSBytes || len(parts) != 3 {
		return t, fmt.Errorf("it is not a compact JWS of at most %d bytes", wire.MaxCompactJWSBytes)
	}
	header, err := base64.RawURLEncoding.Strict().DecodeString(parts[0])
	if err != nil {
		return t, fmt.Errorf("its header is not base64url")
	}
	var h struct {
		Alg  string   `json:"alg"`
		KID  string   `json:"kid"`
		Typ  string   `json:"typ"`
		B64  *bool    `json:"b64"`
		Crit []string `json:"crit"`
	}
	if err := json.Unmarshal(header, &h); err != nil {
		return t, fmt.Errorf("its header is not JSON")
	}
	if ver := v.VersionByKID(v.ResolveKID(k.ID, h.KID)); ver != nil && ver.Key == k.ID {
		k = k.ForVersion(ver.Number)
	}
	switch {
	case h.Alg != string(k.Alg):
		return t, fmt.Errorf("its alg is %.20q, the key's is %s", h.Alg, k.Alg)
	case h.B64 != nil || len(h.Crit) > 0:
		return t, fmt.Errorf("its header asks for extensions that are not used here")
	case h.KID == "":
		return t, fmt.Errorf("its header names no kid")
	case k.Purpose.SignsTokens() && h.Typ != "" && !slices.Contains(k.Policy.Types, h.Typ):
		return t, fmt.Errorf("its typ %.40q is not one of %v", h.Typ, k.Policy.Types)
	}
	if parts[1] == "" && in.Message != nil { // detached (RFC 7515 appendix F)
		parts[1] = base64.RawURLEncoding.EncodeToString(in.Message)
	}
	t.kid, t.input = h.KID, []byte(parts[0]+"."+parts[1])
	if t.signature, err = base64.RawURLEncoding.Strict().DecodeString(parts[2]); err != nil {
		return t, fmt.Errorf("its signature is not base64url")
	}
	if k.Purpose.SignsTokens() {
		claims, err := base64.RawURLEncoding.Strict().DecodeString(parts[1])
		if err != nil || !json.Valid(claims) {
			return t, fmt.Errorf("its claims are not JSON in base64url")
		}
		t.claims = claims
	}
	return t, nil
}

// timely checks exp and nbf. why is "" if the token is valid now.
func (c *call) timely(claims json.RawMessage) (why string) {
	var t struct {
		Exp *json.Number `json:"exp"`
		Nbf *json.Number `json:"nbf"`
	}
	if err := json.Unmarshal(claims, &t); err != nil {
		return "its claims cannot be read"
	}
	now := float64(c.Clock().UnixMilli()) / 1000
	if t.Exp != nil {
		if exp, err := t.Exp.Float64(); err != nil || now >= exp {
			return "it has expired"
		}
	}
	if t.Nbf != nil {
		if nbf, err := t.Nbf.Float64(); err != nil || now < nbf {
			return "it is not valid yet"
		}
	}
	return ""
}

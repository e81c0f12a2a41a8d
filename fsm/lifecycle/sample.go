package lifecycle

import "encoding/base64"

// SampleAudience is the aud claim of a JWT sample.
const SampleAudience = "chancery-sample"

// sampleClaims expired on 1 January 2000, and have no subject or issuer.
const sampleClaims = `{"aud":"` + SampleAudience + `","exp":946684800}`

// ArtifactSample is the sample message of every key that signs artifacts or code. It starts like a
// canary, so it cannot be a JWS signing input, DER or an archive.
const ArtifactSample = "chancery canary/1\nsample: this text tests a verifier, and is not a release\n"

// HasSamples reports whether the cluster stores a sample for each key pair of a key. A sample is a
// signature over a fixed message. It is created in advance, because it shows whether a verifier
// still trusts the key pair when that is revoked and can no longer sign.
func (p Purpose) HasSamples() bool { return p.SignsTokens() || p.SignsBytes() }

// SampleMessage returns the message of a key pair's sample, or nil if the purpose has no samples.
// For a key that signs JWTs, it is a JWS signing input. kid is the one that verifiers know.
//
// Only the signatures are stored, so these bytes must never change.
func SampleMessage(p Purpose, alg Algorithm, kid string) []byte {
	switch {
	case p.SignsBytes():
		return []byte(ArtifactSample)
	case p.SignsTokens():
		encode := base64.RawURLEncoding.EncodeToString
		header := `{"alg":"` + string(alg) + `","kid":"` + kid + `","typ":"JWT"}` // no kid needs escaping
		return []byte(encode([]byte(header)) + "." + encode([]byte(sampleClaims)))
	}
	return nil
}

package api

import (
	"encoding/json"
	"maps"
	"sync"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/transport/wire"
)

// The public listener has its own address and callers, so it has its own description: code
// generators make one client with one base address from each.
const pathOpenAPIPublic = "/v1/openapi-public.json"

func init() {
	declare(reading[nothing]("openapi.public", pathOpenAPIPublic, "The description of the public listener, for clients of verifiers", (*call).openAPIPublic).ofKindOpen().sends(wire.TypeJSON))
}

func (c *call) openAPIPublic() (any, error) {
	return served(describesPublic, publish.KeyBase(c.Service.View(), c.PublicURL))
}

var describesPublic = sync.OnceValues(func() ([]byte, error) { return json.MarshalIndent(describePublic(), "", " ") })

// keySet is a JWK Set (RFC 7517) with the fields that our keys use.
type keySet struct {
	Keys []jwk `json:"keys"`
}

type jwk struct {
	Type    string   `json:"kty"`
	ID      string   `json:"kid"`
	Alg     string   `json:"alg"`
	Use     string   `json:"use,omitempty"`
	KeyOps  []string `json:"key_ops,omitempty"`
	Curve   string   `json:"crv,omitempty"`
	X       string   `json:"x,omitempty"`
	Y       string   `json:"y,omitempty"`
	Modulus string   `json:"n,omitempty"`
	Public  string   `json:"e,omitempty"`
}

// publicRoutes returns the paths of package public.
func publicRoutes() []*route {
	file := func(name, pattern, summary, media string) *route {
		return reading[nothing](name, pattern, summary, nil).sends(media)
	}
	list := []*route{
		file("jwks", wire.PathWellKnownJWKS, "The public keys of all keys that publish themselves", wire.TypeJWKS),
		file("key.jwks", wire.PathKeyJWKS, "The public keys that a signature of the key may be by", wire.TypeJWKS),
		reading[nothing]("key.trust-set", wire.PathTrustSet, "The same, signed: needs no TLS", nil, wire.QueryNonce).sends(wire.TypeJOSE),
		file("key.krl", wire.PathKRL, "The revocation list of a key that signs SSH certificates, as OpenSSH reads it", wire.TypeBinary),
		file("key.pem", "/keys/{name}/{kid}.pem", "One public key", wire.TypePEM),
		file("log.tile", "/log/tile/{tile}", "Hashes of the log (C2SP tlog-tiles); the path of a tile has slashes", wire.TypeBinary),
		reading[wire.KeyStatus]("status.key", wire.PathKeyStatus, "Whether a key can be trusted now, signed", nil, wire.QueryNonce),
		reading[wire.KeyStatus]("status.kid", wire.PathKIDStatus, "Whether a key pair can be trusted now, signed", nil, wire.QueryNonce),
		reading[wire.CertificateAnswer]("status.certificate", wire.PathCertStatus, "Whether a certificate is good, signed", nil, wire.QueryNonce),
		reading[wire.CertificateAnswer]("status.issued-by", wire.PathCertStatusByIssuer, "Signed status of a certificate with any serial number, by the hex SHA-256 of its whole DER, of its DER issuer name (followed by the authority key identifier if CAs share the name), or of its signer's SubjectPublicKeyInfo, which only reports revocations", nil, wire.QueryNonce),
		file("issuer.certificate", "/issuers/{name}/{kid}.crt", "The CA certificate of one instance of an issuer", wire.TypeCertificate),
		file("issuer.chain", "/issuers/{name}/chain.pem", "The CA certificates of an issuer and those above it", wire.TypePEM),
		file("roots", wire.PathRoots, "The roots that verifiers load", wire.TypePEM),
		file("issuer.crl", "/crl/{name}/{kid}.crl", "The certificate revocation list of one instance of an issuer", wire.TypeCRL),
		file("issuer.crl-by-digest", "/crl/{name}/{sha256}.der", "A current or recently replaced revocation list, as a patch (RFC 9842) if the caller has an earlier one", wire.TypeCRL),
		file("issuer.crls", "/crl/{name}.pem", "The revocation lists that a server needs for an issuer, in one file", wire.TypePEM),
		reading[wire.CRLSigners]("issuer.crl-signers", wire.PathCRLSigners, "The CA certificates that verify the revocation lists of an issuer", nil),
		file("log.checkpoint", wire.PathCheckpoint, "Size and root of the lifecycle log", wire.TypeText),
	}
	for _, r := range list {
		r.anybody = true
	}
	return append(list, probing("live", wire.PathLive, "Whether the process answers", nil),
		probing("ready", wire.PathReady, "Whether the node can serve reads; for=fresh also requires a quorum, and for=sign the ability to sign", nil, queryFor))
}

func describePublic() object {
	doc := describe(publicRoutes())
	maps.Copy(doc["info"].(object), object{"title": "Chancery for verifiers", "description": "What anybody may ask: public keys, statuses, certificates and revocation lists."})
	delete(doc, "security")
	delete(doc["components"].(object), "securitySchemes")
	doc["paths"].(object)[wire.PathOCSP] = object{"post": object{"operationId": "ocsp", "summary": "The status of certificates by RFC 6960", "tags": []string{"ocsp"},
		"requestBody": object{"required": true, "content": object{wire.TypeOCSPRequest: object{"schema": object{"type": "string", "format": "binary"}}}},
		"responses": object{"200": object{"description": "done", "content": object{wire.TypeOCSPResponse: object{"schema": object{"type": "string", "format": "binary"}}}},
			"default": reference("responses", "400")}}}
	doc["paths"].(object)[wire.PathTimestamp] = object{"post": object{"operationId": "timestamp", "summary": "A timestamp by RFC 3161, from a timestamp key", "tags": []string{"timestamp"},
		"parameters":  []object{{"name": "name", "in": "path", "required": true, "schema": object{"type": "string"}}},
		"requestBody": object{"required": true, "content": object{wire.TypeTimestampQuery: object{"schema": object{"type": "string", "format": "binary"}}}},
		"responses": object{"200": object{"description": "done", "content": object{wire.TypeTimestampReply: object{"schema": object{"type": "string", "format": "binary"}}}},
			"default": reference("responses", "400")}}}
	return doc
}

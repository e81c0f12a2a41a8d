package api

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLongestJWSVerifies(t *testing.T) {
	n := start(t)
	n.create(wire.CreateKey{Name: "ci", Purpose: lifecycle.ForArtifact, Alg: lifecycle.MLDSA87, Owner: "o", BusinessReason: "r", Policy: json.RawMessage(`{"inputs":["jws"]}`)})
	payload := make([]byte, signing.MaxPayloadBytes)
	sig := get[wire.Signature](t, n.ask("signer", "POST", wire.Path(wire.PathSign, "ci"), wire.SignRequest{Message: payload, Format: wire.FormatJWS}))
	attached := strings.Replace(sig.JWS, "..", "."+base64.RawURLEncoding.EncodeToString(payload)+".", 1)
	if v := get[wire.Verification](t, n.ask("admin", "POST", wire.Path(wire.PathVerify, "ci"), wire.VerifyRequest{Token: attached})); !v.Valid {
		t.Errorf("a JWS of %d bytes is invalid: %s", len(attached), v.Why)
	}
}

func TestMLDSAKeyHasNoSSHExport(t *testing.T) {
	n := start(t)
	k := createCI
	k.Alg = lifecycle.MLDSA44
	n.create(k)
	if e := refused(t, n.ask("admin", "GET", wire.Path(wire.PathExport, "ci")+"?format=ssh", nil), wire.Invalid); !strings.Contains(e.Message, "ML-DSA") {
		t.Errorf("the error does not give the cause: %s", e.Message)
	}
}

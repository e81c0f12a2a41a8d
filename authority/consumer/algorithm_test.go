package consumer_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// algorithmProof requests a challenge from the follower, and returns the correct statement for it.
func (f *fixture) algorithmProof(instance string) consumer.Statement {
	f.Helper()
	c := f.challenge(1, eu, instance)
	st, test := f.statement(eu, instance, c), c.Algorithm
	for n, message := range test.Messages {
		if hsm.VerifySignature(test.Alg, test.SPKI, hsm.Digest(test.Alg, message), test.Sigs[n]) == nil {
			st.Algorithm = append(st.Algorithm, n)
		}
	}
	if len(st.Algorithm) != signing.CanaryItems/2 || !bytes.Contains(test.JWKS, []byte(test.KID)) || bytes.Contains(f.set().JWKS, []byte(test.KID)) {
		f.Errorf("items %v are valid, and the test key must be only in the test's key set", st.Algorithm)
	}
	return st
}

func (f *fixture) awaitsAlgorithm() bool {
	v := f.l.View()
	return len(v.AlgorithmHoldouts(v.Key(ci), f.now())) > 0
}

func TestAlgorithmProof(t *testing.T) {
	for _, c := range []struct {
		alg  lifecycle.Algorithm
		bits int
	}{{lifecycle.ES384, 0}, {lifecycle.EdDSA, 0}, {lifecycle.RS256, 2048}, {lifecycle.PS256, 2048}, {lifecycle.MLDSA87, 0}} {
		simulate(t, func(t *testing.T) {
			f := build(t, lifecycle.ES256)
			f.l.Must(t, &command.PrepareVersion{Key: ci, Version: 2, Instances: f.intents(2), Alg: c.alg, Bits: c.bits})
			if r := f.confirm(f.statement(eu, "web-1", f.challenge(0, eu, "web-1"))); r.UnprovenAlgorithm != c.alg {
				t.Errorf("%s: an instance that ignores the test got %+v", c.alg, r)
			}
			for n, instance := range []string{"web-1", "web-2"} {
				if r := f.confirm(f.algorithmProof(instance)); r.UnprovenAlgorithm != "" || f.awaitsAlgorithm() != (n == 0) {
					t.Errorf("%s, %s: receipt %+v, and the version waits: %t", c.alg, instance, r, f.awaitsAlgorithm())
				}
			}
			if f.challenge(0, eu, "web-1").Algorithm != nil {
				t.Errorf("%s: a proven algorithm is tested again", c.alg)
			}
		})
	}
}

func TestWrongAlgorithmProofs(t *testing.T) { simulate(t, testWrongAlgorithmProofs) }

func testWrongAlgorithmProofs(t *testing.T) {
	f := build(t, lifecycle.ES256)
	early := f.statement(eu, "web-1", f.challenge(1, eu, "web-1"))
	f.l.Must(t, &command.PrepareVersion{Key: ci, Version: 2, Instances: f.intents(2), Alg: lifecycle.MLDSA44})
	early.Algorithm = []int{0}
	f.no("invalid", early) // its challenge has no test

	for _, c := range []struct {
		code  string
		spoil func([]int) []int
	}{
		{"canary_failed", others},
		{"canary_failed", func(good []int) []int { return good[1:] }},
		{"canary_failed", func([]int) []int { return others(nil) }},
		{"invalid", func(good []int) []int { return append(good[1:], good[1]) }},
		{"invalid", func(good []int) []int { return append(good, signing.CanaryItems) }},
	} {
		correct := f.algorithmProof("web-1")
		wrong := correct
		wrong.Algorithm = c.spoil(slices.Clone(correct.Algorithm))
		f.no(c.code, wrong)
		f.no("challenge_unknown", correct) // there is no second guess
	}

	proof := f.algorithmProof("web-1")
	replayed := proof
	replayed.Instance = "web-2"
	f.no("challenge_of_another", replayed)
	replayed = proof
	replayed.Challenge, replayed.Verified = "", nil
	f.no("invalid", replayed)

	// A test of a version that was rolled back does not count for the next one.
	f.l.Must(t, &command.RollBack{Key: ci, Version: 2, Comment: "test"})
	f.l.Must(t, &command.ResumeRotation{Key: ci})
	f.l.Must(t, &command.PrepareVersion{Key: ci, Version: 3, Instances: f.intents(3), Alg: lifecycle.MLDSA87})
	if r := f.confirm(proof); r.UnprovenAlgorithm != lifecycle.MLDSA87 {
		t.Errorf("receipt %+v", r)
	}
}

package scan

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestPatchFileInDiff(t *testing.T) {
	key := seededKey(rand.New(rand.NewPCG(1, 0)))
	for format, content := range map[string]string{"PEM": pkcs8PEM(key), "DER": pkcs8DER(key), "JWK": jwkOf(key)} {
		for name, wrap := range wrappers {
			input := wrap(content)
			for diffs := 1; diffs <= 4; diffs++ {
				input = inDiff(input)
				finds := scanAll(t, input)
				ok := has(finds, PrivateKey, key)
				if name == "xz" { // not supported
					ok = slices.ContainsFunc(finds, isSkipped)
				}
				if !ok {
					t.Errorf("%s in %s and %d diffs: found %+v", format, name, diffs, finds)
				}
			}
		}
	}
}

// The diff of a change in the middle of a patch file shows none of the patch's headers.
func TestPartOfPatchFileInDiff(t *testing.T) {
	const header = "diff --git a/k.patch b/k.patch\n--- a/k.patch\n+++ b/k.patch\n@@ -20,9 +20,9 @@\n"
	key := rsaTestKey()
	for name, content := range map[string]string{"PEM": pkcs8PEM(key), "base64": wrapped(gzipped(pkcs8PEM(key)))} {
		for _, markers := range []string{"++", "+-", "+ ", "-+", "--", "- ", " +", " -"} {
			if finds := scanAll(t, header+prefixed(markers, content)); !has(finds, PrivateKey, key) {
				t.Errorf("%s after %q: found %+v", name, markers, finds)
			}
		}
	}
}

func TestLargePatchFileInDiff(t *testing.T) {
	const line = "some text\n"
	patch := inDiff(strings.Repeat(line, windowSize/len(line))) + inDiff(gzipped(pkcs8PEM(rsaTestKey())))
	finds := scanAll(t, inDiff(patch))
	if !slices.ContainsFunc(finds, func(f Find) bool { return f.Problem == largePatch.Problem }) {
		t.Errorf("found %+v, want the patch to be reported as too large", finds)
	}
}

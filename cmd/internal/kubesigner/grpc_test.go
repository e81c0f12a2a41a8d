package kubesigner

import (
	"bytes"
	"strings"
	"testing"
)

func TestBadRequests(t *testing.T) {
	c := newFixture(t).serve()
	valid := signRequest(b64("{}"))
	for _, tc := range []struct {
		name, path string
		body       []byte
		status     statusCode
		message    string
	}{
		{"unknown method", "/v1.ExternalJWTSigner/Other", valid, statusUnimplemented, "unknown method"},
		{"alpha API", "/v1alpha1.ExternalJWTSigner/Sign", valid, statusUnimplemented, "1.34"},
		{"no body", fetchKeysPath, nil, statusInvalidArgument, "no message"},
		{"compressed", signPath, append([]byte{1}, valid[1:]...), statusInvalidArgument, "compressed"},
		{"too large", signPath, frame(make([]byte, maxRequestSize+1)), statusInvalidArgument, "the limit is 65536"},
		{"huge prefix", signPath, []byte("\x00\xff\xff\xff\xff"), statusInvalidArgument, "the limit is 65536"},
		{"truncated", signPath, valid[:len(valid)-1], statusInvalidArgument, "not one message"},
		{"two messages", signPath, bytes.Repeat(valid, 2), statusInvalidArgument, "not one message"},
		{"truncated field", metadataPath, frame([]byte("\x0a\x05e3")), statusInvalidArgument, "malformed"},
		{"claims are a number", signPath, frame(appendInt(nil, 1, 7)), statusInvalidArgument, "not a string"},
		{"no claims", signPath, frame(nil), statusInvalidArgument, "missing"},
		{"padded claims", signPath, signRequest("e30="), statusInvalidArgument, "base64url"},
		{"claims with a line break", signPath, signRequest("e3\n0"), statusInvalidArgument, "base64url"},
		{"claims with trailing bits", signPath, signRequest("e31"), statusInvalidArgument, "base64url"},
		{"unknown field", signPath, frame(appendBytes(appendInt(nil, 9, 1), 1, []byte("e30"))), statusOK, ""},
	} {
		if got := c.call(tc.path, grpcContentType, tc.body); got.status != tc.status || !strings.Contains(got.message, tc.message) {
			t.Errorf("%s: got status %d and %q, want %d and %q", tc.name, got.status, got.message, tc.status, tc.message)
		}
	}
	if got := c.call(signPath, "application/json", valid); got.status != statusInvalidArgument {
		t.Errorf("another content type: got %+v", got)
	}
}

func FuzzReadRequest(f *testing.F) {
	f.Add(frame(nil))
	f.Add(signRequest("e30"))
	f.Add(frame(appendBytes(appendInt(nil, 2, -1), 1, []byte("e30"))))
	f.Add(frame([]byte("\x13\x0a\x01x\x14"))) // a group
	f.Fuzz(func(t *testing.T, body []byte) {
		req, err := readRequest(bytes.NewReader(body))
		if err != nil {
			return
		}
		if len(body) > framePrefixSize+maxRequestSize || !bytes.Equal(body, frame(body[framePrefixSize:])) {
			t.Fatalf("accepted %x, which is not one message within the limit", body)
		}
		if !bytes.Contains(body, []byte(req.claims)) {
			t.Fatalf("the claims %q are not in %x", req.claims, body)
		}
	})
}

package est

import (
	"cmp"
	"encoding/asn1"
	"encoding/base64"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/cmd/internal/inproc"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const typePKCS7 = "application/pkcs7-mime"

var (
	oidData       = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1}
	oidSignedData = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 2}
)

// certsOnly encodes a SignedData without content or signers (RFC 5272, section 4.1).
func certsOnly(certs [][]byte) ([]byte, error) {
	tag0 := cbasn1.Tag(0).ContextSpecific().Constructed()
	empty := func(*cryptobyte.Builder) {}
	signedData := func(b *cryptobyte.Builder) {
		b.AddASN1Int64(1)            // version
		b.AddASN1(cbasn1.SET, empty) // digestAlgorithms
		b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) { b.AddASN1ObjectIdentifier(oidData) })
		b.AddASN1(tag0, func(b *cryptobyte.Builder) { b.AddBytes(slices.Concat(certs...)) })
		b.AddASN1(cbasn1.SET, empty) // signerInfos
	}
	var b cryptobyte.Builder
	b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1ObjectIdentifier(oidSignedData)
		b.AddASN1(tag0, func(b *cryptobyte.Builder) { b.AddASN1(cbasn1.SEQUENCE, signedData) })
	})
	return b.Bytes()
}

func (c *call) respond(contentType string, certs ...[]byte) error {
	der, err := certsOnly(certs)
	if err != nil {
		return fmt.Errorf("encode a response: %w", err)
	}
	body := base64.StdEncoding.AppendEncode(nil, der)
	// OpenSSL's decoder expects line breaks. strongSwan 5.9 rejects them, and sends no User-Agent.
	if c.r.UserAgent() != "" {
		body = wrapLines(body)
	}
	c.w.Header().Set("Content-Transfer-Encoding", "base64") // for clients that predate RFC 8951
	inproc.Respond(c.singleRecordWriter(len(body)), http.StatusOK, contentType, body)
	return nil
}

func wrapLines(text []byte) []byte {
	const width = 64
	out := make([]byte, 0, len(text)+len(text)/width+1)
	for line := range slices.Chunk(text, width) {
		out = append(out, line...)
		out = append(out, '\n')
	}
	return out
}

// fail responds with one line of text.
func (c *call) fail(err error) {
	if !c.reachedAPI { // otherwise, a token that is never checked would keep bypassing the anonymous queues
		transport.NoteAuthentication(c.r, false)
	}
	e := transport.Failure(err)
	if e.Code == wire.Internal && e.Status == 0 { // the API logs its own
		c.Logger.Error("serve an EST client", "err", userinput.Redact(err.Error()))
	}
	status, h := statusOf(e), c.w.Header()
	switch status {
	case http.StatusUnauthorized:
		// Set would send Www-Authenticate, which Cisco's libest does not recognize.
		h["WWW-Authenticate"] = []string{`Basic realm="chancery"`}
	case http.StatusServiceUnavailable:
		h.Set("Retry-After", cmp.Or(h.Get("Retry-After"), "1"))
		h.Set("Connection", "close") // a load balancer may send the retry to another node
	}
	text := messageOf(e)
	if hint := c.hint(e); hint != "" {
		text += " (" + hint + ")"
	}
	line := strings.Join(strings.Fields(userinput.Redact(text)), " ")
	inproc.Respond(c.w, status, "text/plain; charset=utf-8", []byte(line+"\n"))
}

// cliAdvice matches a clause of a message that mentions a command or a flag. Some of the API's
// released messages have their advice there instead of in the hint.
var cliAdvice = regexp.MustCompile(`: [^:"]*([ (]--|chancery )[a-z][^:"]*`)

// messageOf returns the text of err for an EST client.
func messageOf(err error) string {
	return cliAdvice.ReplaceAllString(transport.Failure(err).Error(), "")
}

// hint returns what the user of an EST client can do about e. It replaces e.Hint, which is for the CLI.
func (c *call) hint(e *wire.Error) string {
	switch status := statusOf(e); {
	case e.Code == wire.KeyTooOld:
		return "generate a new key"
	case status == http.StatusTooManyRequests, status == http.StatusServiceUnavailable:
		return "retry later"
	case status == http.StatusBadRequest && c.renewing:
		return "correct the request, or enroll again with a token"
	case status == http.StatusForbidden && c.renewing:
		return "enroll again with a token, or contact the CA's operator"
	case status == http.StatusForbidden:
		return "correct the request, or contact the CA's operator"
	default:
		return ""
	}
}

func statusOf(e *wire.Error) int {
	switch status := e.HTTPStatus(); {
	case status == http.StatusTooManyRequests:
		return status
	case e.Retryable, status > http.StatusInternalServerError:
		return http.StatusServiceUnavailable
	case status == http.StatusUnprocessableEntity, status == http.StatusConflict:
		return http.StatusForbidden
	default:
		return status
	}
}

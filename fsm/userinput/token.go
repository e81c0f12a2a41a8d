package userinput

import (
	"regexp"
	"strings"
)

// Both patterns capture the part that is not secret. They also match a token that an error message
// has truncated, but not their own replacement.
var (
	chanceryToken = regexp.MustCompile(`(chy(?:session)?_[0-9a-f]{16}_|chy_enrol_|chyjoin_|chylogin_v2\.)[\w-]{12,}`)
	signedJWT     = regexp.MustCompile(`(eyJ[\w-]+\.eyJ[\w-]+\.)[\w-]{12,}`)
	tokenID       = regexp.MustCompile(`^\s*chy(?:session)?_([0-9a-f]{16})_`)
)

// slackURL captures the part of a Slack webhook's URL that is not secret.
var slackURL = regexp.MustCompile(`(hooks\.slack(?:-gov)?\.com/)[\w/-]+`)

// HasToken reports whether s contains the secret of an API, session, enrolment or join token, or a Vault login.
func HasToken(s string) bool { return strings.Contains(s, "chy") && chanceryToken.MatchString(s) }

// HasSlackURL reports whether s contains the URL of a Slack webhook.
func HasSlackURL(s string) bool { return strings.Contains(s, "hooks.slack") && slackURL.MatchString(s) }

// Redact replaces the secrets of Chancery's tokens and of Slack URLs, and the signatures of JWTs, with REDACTED.
func Redact(s string) string {
	const replacement = "${1}REDACTED"
	if HasToken(s) {
		s = chanceryToken.ReplaceAllString(s, replacement)
	}
	if HasSlackURL(s) {
		s = slackURL.ReplaceAllString(s, replacement)
	}
	if strings.Contains(s, ".eyJ") {
		s = signedJWT.ReplaceAllString(s, replacement)
	}
	return s
}

// jsonComment matches the members of a JSON object that explain a change. Replacing them in place leaves a
// malformed body for the decoder to reject.
var jsonComment = regexp.MustCompile(`"(?:comment|reason|business_reason)"\s*:\s*"(?:[^"\\]|\\.)*"`)

// RedactComments applies Redact to those comments in the JSON body of a change that quote a token.
func RedactComments(body []byte) []byte {
	return jsonComment.ReplaceAllFunc(body, func(member []byte) []byte {
		if !HasToken(string(member)) {
			return member
		}
		return []byte(Redact(string(member)))
	})
}

// TokenID returns the ID of an API or session token, which may be redacted. It returns any other
// text redacted, so the result never contains a secret.
func TokenID(s string) string {
	if m := tokenID.FindStringSubmatch(s); m != nil {
		return m[1]
	}
	return Redact(s)
}

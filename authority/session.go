package authority

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// sessionParent is the credential that opened a console session. It is encoded at the end of the
// session's secret. The stored hash covers the whole secret, so the holder cannot alter it.
// The zero value stands for other credentials, and for sessions of older releases.
type sessionParent struct {
	tokenID   string
	admission lifecycle.Admission
}

// SessionID returns the token ID within the secret of a console session, or "" for any other text. It
// does not authenticate the secret.
func SessionID(secret string) string {
	rest, isSession := strings.CutPrefix(secret, SessionPrefix)
	id, _, _ := strings.Cut(rest, "_")
	if !isSession {
		return ""
	}
	return id
}

// sessionSuffix encodes the caller's credential as the parent of a new session.
func sessionSuffix(c Caller) string {
	return fmt.Sprintf("~%s~%d~%s", c.TokenID, c.Admission.Index, c.Admission.IDP)
}

// parseSessionParent decodes the parent from the secret of a stored token.
func parseSessionParent(secret string, t *lifecycle.Token) (sessionParent, error) {
	parts := strings.Split(secret, "~")
	if len(parts) != 4 {
		return sessionParent{}, nil
	}
	index, err := strconv.ParseUint(parts[2], 10, 64)
	return sessionParent{parts[1], lifecycle.Admission{Index: index, IDP: parts[3], ExpiresAt: t.ExpiresAt}}, err
}

// ParentRevoked reports whether the caller is a console session that was opened with a
// credential that has since been revoked or removed.
func (c Caller) ParentRevoked(v *state.View) bool {
	if c.parent.tokenID == "" {
		return !v.Admits(c.Principal, c.parent.admission)
	}
	t := v.Token(c.parent.tokenID)
	return t == nil || t.RevokedAt != 0
}

package signing

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// The registered claims of RFC 7519, section 4.1.
var (
	stringClaims     = []string{"iss", "sub", "aud", "jti"} // aud may also be a list of strings
	registeredClaims = append([]string{"iat", "nbf", "exp"}, stringClaims...)
)

// checkRegistered refuses the claims that verifiers would misread or reject, and shortens exp to ttl unless that
// is 0. While deprecated requests are allowed, it returns those among the claims instead. completeClaims checks
// the types of the times.
func (c claimSet) checkRegistered(j *job, now int64, ttl lifecycle.Milliseconds) (found []deprecated.Request, err error) {
	tolerates := func(kind deprecated.Kind, name string) bool {
		found = append(found, deprecated.Request{Kind: kind, Key: j.right.Key.ID, Name: name, Caller: j.Caller.Principal})
		return deprecated.Allowed(j.view)
	}
	for name, value := range c.values {
		i := slices.IndexFunc(registeredClaims, func(registered string) bool { return strings.EqualFold(name, registered) })
		if i < 0 {
			continue
		}
		registered := registeredClaims[i]
		if name != registered {
			if c.couldOverride(name, registered) || !tolerates(deprecated.ClaimName, name) {
				return nil, authority.Refuse(state.ClaimsRefused, "rename the claim", "some verifiers would read the claim %q as %s", name, registered)
			}
		} else if !hasRegisteredType(name, value) && !tolerates(deprecated.ClaimType, name) {
			return nil, authority.Refuse(state.ClaimsRefused, "put the value in double quotes, or remove the claim",
				"the claim %s has a value that is not a string, so verifiers would reject the JWT (RFC 7519)", name)
		}
	}
	if limit, exceeded := c.expiryLimit(now, ttl); exceeded && !tolerates(deprecated.LaterExpiry, "exp") {
		c.values["exp"] = json.Number(strconv.FormatInt(limit, 10))
		return nil, nil
	}
	return found, nil
}

// couldOverride reports whether a claim could evade the key's policy, which is never tolerated. Some verifiers,
// such as those that use encoding/json, ignore letter case and take the last match, as in "EXP" after "exp".
// Chancery sorts the claims that it encodes, while a payload can have any order.
func (c claimSet) couldOverride(name, registered string) bool {
	inPolicy := registered != "sub" && registered != "jti"
	return inPolicy && (c.payload != nil || name > registered)
}

func hasRegisteredType(name string, value any) bool {
	notString := func(v any) bool {
		_, ok := v.(string)
		return !ok
	}
	if list, ok := value.([]any); ok && name == "aud" {
		return !slices.ContainsFunc(list, notString)
	}
	return !slices.Contains(stringClaims, name) || !notString(value)
}

// expiryLimit returns the exp that ttl alone would give, and whether the claims have a later one.
func (c claimSet) expiryLimit(now int64, ttl lifecycle.Milliseconds) (limit int64, exceeded bool) {
	claimed, ok := c.values["exp"].(json.Number)
	if !ok || ttl == 0 {
		return 0, false
	}
	iat, errIAT := claimTime(c.values, "iat", now)
	exp, errExp := claimed.Float64()
	limit = int64(iat) + int64(ttl/lifecycle.Second)
	return limit, errIAT == nil && errExp == nil && exp > float64(limit)
}

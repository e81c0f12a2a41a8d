package lifecycle

import "slices"

// These functions decide whether a change takes a right to sign away. In a doubtful case they
// say yes: an unnecessary fence costs little, but an unexpected signature is a security
// problem.

// Narrows reports whether something could be signed with old that p refuses.
func (p Policy) Narrows(old Policy) bool {
	switch {
	case !within(old.Inputs, p.Inputs), !within(old.Types, p.Types):
		return true
	case len(p.Audiences) > 0 && (len(old.Audiences) == 0 || !within(old.Audiences, p.Audiences)):
		return true // empty = any
	case p.Issuer != "" && p.Issuer != old.Issuer:
		return true
	case p.LongestTTL() < old.LongestTTL():
		return true
	case p.losesCallers(old), p.losesHashes(old):
		return true
	case p.AfterRecovery != old.AfterRecovery && old.AfterRecovery == SignAfterRecovery:
		return true
	}
	return p.Strict && !old.Strict
}

// losesCallers reports whether somebody could sign with old who cannot with p.
func (p Policy) losesCallers(old Policy) bool {
	if len(p.AllowedCallers) == 0 {
		return false // anybody
	}
	if len(old.AllowedCallers) == 0 {
		return !slices.Contains(p.AllowedCallers, "*")
	}
	return lost(old.AllowedCallers, p.AllowedCallers, match) // '*' is compared as a plain character, as in Covers
}

// LongestTTL returns the longest lifetime (exp - iat) of a token: MaxTTL, or an hour by
// default.
func (p Policy) LongestTTL() Milliseconds {
	if p.MaxTTL == 0 {
		return Hour
	}
	return p.MaxTTL
}

// GrantsLost reports whether old allows something that now does not.
func GrantsLost(old, now []Grant) bool { return lost(old, now, Grant.Covers) }

// Covers reports whether g allows everything that h allows. Key names contain no '*'. So if
// g's pattern matches the text of h's pattern, with '*' as a plain character, it matches
// every name that h's pattern matches.
func (g Grant) Covers(h Grant) bool { return g.Role == h.Role && match(g.Keys, h.Keys) }

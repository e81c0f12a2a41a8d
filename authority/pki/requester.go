package pki

// HasRuleFor reports whether one of the profile's rules applies to the requester.
func (p *Profile) HasRuleFor(r Requester) bool { return ruleFor(p.Terms.Names, r) != nil }

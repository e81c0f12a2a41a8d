package pki

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// sshNoTouch lets a FIDO key sign without a touch. No built-in profile has this extension.
const sshNoTouch = "no-touch-required"

// checkSSHContent validates critical options, and rejects content that only X.509 has.
func checkSSHContent(t *lifecycle.ProfileTerms) error {
	forX509 := func(r lifecycle.NameRule) bool {
		return len(r.Subject)+len(r.UPNs)+len(r.Policies)+len(r.Extensions) > 0
	}
	switch {
	case t.CA != nil, len(t.Subject)+len(t.URIs)+len(t.UPNs)+len(t.Policies)+len(t.Extensions) > 0, slices.ContainsFunc(t.Names, forX509):
		return errors.New("ca, subject, uris, upns, policies and extensions are for X.509: remove them, and list SSH extensions in extended_usage")
	case t.CriticalOptions != nil && t.Usage[0] == usageSSHHost:
		return errors.New("host certificates have no critical_options")
	}
	for _, source := range t.Options().SourceAddress {
		if addr, err := netip.ParseAddr(source); err == nil && addr.Zone() == "" {
			continue
		}
		if prefix, err := netip.ParsePrefix(source); err != nil || prefix != prefix.Masked() {
			return fmt.Errorf("source_address %q must be an IP address or a network, such as 10.0.0.0/8", source)
		}
	}
	return nil
}

// sshCriticalOptions returns the options by their names in OpenSSH.
func sshCriticalOptions(o lifecycle.CriticalOptions) map[string]string {
	options := map[string]string{}
	if o.ForceCommand != "" {
		options["force-command"] = o.ForceCommand
	}
	if len(o.SourceAddress) > 0 {
		options["source-address"] = strings.Join(o.SourceAddress, ",")
	}
	if o.VerifyRequired {
		options["verify-required"] = ""
	}
	return options
}

package pki

import (
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// DescribeRule lists what a rule allows, for people.
func DescribeRule(r *lifecycle.NameRule) []string {
	return slices.Concat(r.DNS, r.IPs, r.URIs, r.Emails, prefixed("login:", r.Logins), prefixed("upn:", r.UPNs), r.Subject,
		prefixed("policy:", r.Policies), prefixed("extension:", r.Extensions))
}

// DescribeContent lists what a profile adds to every certificate, for people.
func DescribeContent(t *lifecycle.ProfileTerms) []string {
	content := slices.Concat(t.Subject, t.URIs, prefixed("upn:", t.UPNs), prefixed("policy:", t.Policies))
	for _, e := range t.Extensions {
		content = append(content, "extension:"+e.OID)
	}
	options := sshCriticalOptions(t.Options())
	for _, name := range slices.Sorted(maps.Keys(options)) {
		content = append(content, strings.TrimSuffix(name+"="+options[name], "="))
	}
	return content
}

func prefixed(prefix string, list []string) (out []string) {
	for _, s := range list {
		out = append(out, prefix+s)
	}
	return out
}

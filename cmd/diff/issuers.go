package diff

import (
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// issuer compares the terms of an issuer. The key of the same name has all the rest.
func (c *comparison) issuer(was, is *lifecycle.Issuer) {
	if was == nil || is == nil {
		return
	}
	fields := differences(was.IssuerTerms, is.IssuerTerms)
	if len(fields) == 0 {
		return
	}
	ch := Change{Subject: "issuer " + string(is.Name), What: changed(fields), Acts: c.is.acts(string(is.Name), state.EventIssuerChanged)}
	words := []string{"issuer", "set", string(is.Name)}
	for _, f := range fields {
		flags := termFlags(f.name, &was.IssuerTerms)
		if flags == nil {
			ch.Note = "no option of chancery issuer set brings the former " + f.name + " back"
		}
		words = append(words, flags...)
	}
	if len(words) > 3 {
		ch.Undo = typed(words...)
	}
	c.add(ch)
}

// termFlags returns the flags of `issuer set` that give a field the value in t, nil if no flag
// can.
func termFlags(field string, t *lifecycle.IssuerTerms) (words []string) {
	text := func(flag, value string) []string {
		if value == "" {
			return nil
		}
		return []string{flag, value}
	}
	switch field {
	case "common_name":
		return text("--cn", t.CommonName)
	case "organization":
		return text("--organization", t.Organization)
	case "path_len":
		return text("--path-len", strconv.Itoa(t.PathLen))
	case "ca_validity":
		return text("--validity", t.CAValidity.String())
	case "crl_every":
		return text("--crl-every", t.CRLEvery.String())
	case "crl_valid":
		return text("--crl-valid", t.CRLValid.String())
	case "ocsp_valid":
		return text("--ocsp-valid", t.OCSPValid.String())
	case "shard_crl":
		return []string{"--shard-crl=" + strconv.FormatBool(t.ShardCRL)}
	case "strict_issuance":
		return []string{"--strict-issuance=" + strconv.FormatBool(t.StrictIssuance)}
	case "acme":
		return []string{"--acme", strings.Join(t.ACME, ",")}
	case "acme_terms":
		return []string{"--acme-terms", t.ACMETerms}
	case "acme_challenges":
		if c := t.ACMEChallenges; c != nil {
			return []string{"--acme-challenges", strings.Join(c.Types, ","), "--acme-networks", strings.Join(c.Networks, ","), "--acme-as", c.Principal}
		}
		return []string{"--acme-challenges", ""}
	case "extended_usage":
		if len(t.ExtendedUsage) == 0 {
			return []string{"--extended-usage", "none"}
		}
		for _, purpose := range t.ExtendedUsage {
			words = append(words, "--extended-usage", purpose)
		}
	case "subject":
		if len(t.Subject) == 0 {
			return []string{"--subject", "none"}
		}
		for _, attribute := range t.Subject {
			words = append(words, "--subject", attribute)
		}
	case "names":
		for _, l := range []struct {
			flag string
			list []string
		}{{"--permit-dns", t.Names.PermittedDNS}, {"--permit-ip", t.Names.PermittedIPs}} {
			if len(l.list) == 0 {
				words = append(words, l.flag, "none")
			}
			for _, n := range l.list {
				words = append(words, l.flag, n)
			}
		}
	}
	return words
}

package api

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// nameOf returns the name by which people know a certificate.
func nameOf(c *lifecycle.Certificate) string {
	for _, names := range [][]string{c.DNS, {c.Subject}, c.URIs, c.IPs, c.Emails, c.Hosts, c.Logins} {
		if len(names) > 0 && names[0] != "" {
			return names[0]
		}
	}
	return c.Serial.String()
}

// late are those that should have been renewed by now.
func (c *call) late(list []*lifecycle.Certificate) map[lifecycle.Serial]bool {
	due, err := c.filterLate(list)
	if err != nil {
		c.Logger.Warn("look for the successors of certificates", "err", err)
	}
	late := map[lifecycle.Serial]bool{}
	for _, cert := range due {
		late[cert.Serial] = true
	}
	return late
}

// filterLate returns the certificates that are overdue for renewal and have no replacement.
func (c *call) filterLate(list []*lifecycle.Certificate) (late []*lifecycle.Certificate, err error) {
	for _, cert := range list {
		if !c.validity().Late(cert) {
			continue
		}
		reissued, err := c.validity().Reissued(cert)
		if err != nil {
			return nil, err
		}
		if !reissued {
			late = append(late, cert)
		}
	}
	return late, nil
}

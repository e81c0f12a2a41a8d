package reminder

import "fmt"

// leakedCertificates lists the required consumers that may still accept a compromised certificate. They
// share the topic of leaked keys, because the certificate's private key has leaked.
func (c *collector) leakedCertificates() {
	for _, h := range c.StillAccepting().LeakedCertificates() {
		c.add(Item{
			Name:     fmt.Sprintf("consumer %s, a compromised certificate of %s", h.Consumer.Name, h.CA),
			Owners:   Owners(c.View, h.CA, h.Consumer.Name),
			Deadline: h.RevokedAt,
			Revoked:  true,
			Next:     "chancery consumer show " + h.Consumer.Name,
		})
	}
}

//go:build extended

package integration

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A probedConsumer has a test identity, and has enrolled with a probe key.
type probedConsumer struct{ name, token string }

func (m *recoveryModel) registerProbed(caller *client.Client, name string, keys ...string) probedConsumer {
	registration, err := caller.RegisterConsumer(ctx(m.t), wire.RegisterConsumer{Name: name, Owner: "lab@example.test", Class: lifecycle.Observer,
		Keys: keys, TestIdentity: &wire.TestIdentity{Name: "chancery-probe", Audience: "api"}}, client.BreakGlass("model"))
	m.noError(err)
	spki, err := x509.MarshalPKIXPublicKey(pkitest.Key(m.t).Public())
	m.noError(err)
	enrolled, err := m.admin.EnrolConsumer(ctx(m.t), name, wire.Enrol{EnrolmentToken: registration.EnrolmentToken, ProbeKey: base64.StdEncoding.EncodeToString(spki)})
	m.noError(err)
	return probedConsumer{name, enrolled.Token}
}

func (m *recoveryModel) tryTestTokens(n *node, c probedConsumer) error {
	return m.request(n, c.token, http.MethodPost, wire.Path(wire.PathTestTokens, c.name), fmt.Sprintf(`{"key": %q}`, tokenKey))
}

// awaitTestCertificate returns the serial number of the test certificate that stays valid with the identity.
func (m *recoveryModel) awaitTestCertificate(c probedConsumer) (serial string) {
	consumer := m.clientAs(m.running()[0], c.token, nil)
	m.retry("a test certificate for "+c.name, func() error {
		samples, err := consumer.Samples(ctx(m.t), c.name, sharedIssuer, client.Query(wire.QueryInstance, "model"))
		if err != nil {
			return err
		}
		if len(samples.Controls) == 0 || !samples.Controls[0].Test {
			return errors.New("none is offered")
		}
		serial = samples.Controls[0].Serial
		return nil
	})
	return serial
}

// isTestCertificateValid fails while the certificate and its identity disagree, because the leader revokes
// the certificate in a later entry.
func (m *recoveryModel) isTestCertificateValid(c probedConsumer, serial string) (bool, error) {
	consumer, err := m.admin.Consumer(ctx(m.t), c.name)
	if err != nil {
		return false, err
	}
	cert, err := m.admin.Certificate(ctx(m.t), serial)
	if err != nil {
		return false, err
	}
	valid := cert.Revocation == nil
	inUse := consumer.TestIdentity != nil && len(consumer.TestCredentials.SuspendedKeys) == 0
	return valid, expect("the test certificate is valid", valid, inUse)
}

func testIdentitySubject(m *recoveryModel, s *trustSubject) {
	c := m.registerProbed(m.admin, s.name, sharedIssuer, tokenKey)
	serial := m.awaitTestCertificate(c)
	s.steps = []trustStep{{do: func() { m.cli("consumer", "register", s.name, "--replace", "--probe-as=") }}}
	s.checkLive = func(n *node) error {
		valid, err := m.isTestCertificateValid(c, serial)
		if err != nil {
			return err
		}
		return errors.Join(expectTrusted("has a valid test certificate", valid, s.withdrawn()),
			expectAllowed("get test JWTs", m.tryTestTokens(n, c), s.withdrawn(), wire.Denied))
	}
}

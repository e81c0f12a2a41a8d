package webhook

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/url"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Check checks what Apply does not: the URL, the CA certificates and the kinds of events.
func Check(w lifecycle.Webhook) error {
	if w.URL == w.RedactedURL() {
		return fmt.Errorf("webhook %s: its url is redacted: write the whole url, or read the settings as an admin", w.Name)
	}
	if _, err := parse(w.URL); err != nil {
		return fmt.Errorf("webhook %s: %w", w.Name, err)
	}
	if _, err := roots(w.CA); err != nil {
		return fmt.Errorf("webhook %s: %w", w.Name, err)
	}
	for _, k := range w.Kinds {
		if k == lifecycle.EveryKind {
			continue
		}
		if err := state.CheckEventKind(k); err != nil {
			return fmt.Errorf("webhook %s: %w", w.Name, err)
		}
	}
	return nil
}

func parse(s string) (*url.URL, error) {
	u, err := url.Parse(s)
	switch {
	case err != nil:
		return nil, fmt.Errorf("its url cannot be read")
	case u.Hostname() == "":
		return nil, fmt.Errorf("its url names no host")
	case u.User != nil:
		return nil, fmt.Errorf("its url holds a password, which everybody could read in the settings: the receiver knows the sender by the signature")
	case u.Fragment != "":
		return nil, fmt.Errorf("its url has a fragment, which is never sent")
	case u.Scheme != "https" && !(u.Scheme == "http" && here(u.Hostname())):
		return nil, fmt.Errorf("its url must be https: http is for receivers on the node itself, 127.0.0.1 or localhost")
	}
	return u, nil
}

// here reports whether a host name means this machine.
func here(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// roots reads the CA certificates; nil = those of the system.
func roots(text string) (*x509.CertPool, error) {
	if text == "" {
		return nil, nil
	}
	if userinput.HoldsPrivateKey([]byte(text)) {
		return nil, fmt.Errorf("its ca holds a private key, which everybody could read in the settings: give the certificate alone")
	}
	return userinput.Pool("its ca", []byte(text))
}

package webhook

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/reminder"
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
		if err := checkKind(w.Format, k); err != nil {
			return fmt.Errorf("webhook %s: %w", w.Name, err)
		}
	}
	if w.Notice != 0 && !slices.ContainsFunc(reminder.Topics, func(t reminder.Topic) bool { return t.WantedBy(&w) }) {
		return fmt.Errorf("webhook %s: notice applies only to reminders: set format to %q, and add %q to kinds", w.Name, lifecycle.WebhookSlack, reminder.Group)
	}
	return nil
}

// Warnings returns the likely mistakes in a webhook that has passed Check.
func Warnings(w lifecycle.Webhook) []string {
	if w.Format != lifecycle.WebhookSlack {
		if userinput.HasSlackURL(w.URL) {
			return []string{"webhook " + w.Name + ` has a Slack URL without "format": "slack", so approvals and exports show its secret: set the format, and replace the URL if others have seen it`}
		}
		return nil
	}
	u, err := parse(w.URL)
	if err != nil {
		return nil
	}
	hostIn := func(domains ...string) bool {
		return slices.ContainsFunc(domains, func(domain string) bool { return strings.HasSuffix("."+strings.ToLower(u.Hostname()), "."+domain) })
	}
	switch {
	case hostIn("chat.googleapis.com"):
		return []string{"webhook " + w.Name + " leads to Google Chat, which refuses Slack's format: use Slack, Mattermost or Discord"}
	case hostIn("webhook.office.com", "logic.azure.com", "api.powerplatform.com"):
		return []string{"webhook " + w.Name + " seems to lead to Microsoft Teams, which can accept Slack's format and then drop the message without an error: use Slack, Mattermost or Discord"}
	case hostIn("discord.com", "discordapp.com") && path.Base(u.Path) != "slack":
		return []string{"webhook " + w.Name + " leads to Discord, which requires /slack at the end of the URL's path"}
	}
	return nil
}

func checkKind(format lifecycle.WebhookFormat, kind string) error {
	switch {
	case kind == lifecycle.EveryKind:
		return nil
	case !strings.HasPrefix(kind, reminder.Group):
		return state.CheckEventKind(kind)
	case format != lifecycle.WebhookSlack:
		return fmt.Errorf("reminders require the format %q", lifecycle.WebhookSlack)
	}
	known := []string{reminder.Group}
	for _, topic := range reminder.Topics {
		known = append(known, string(topic.Kind))
	}
	if !slices.Contains(known, kind) {
		return fmt.Errorf("unknown kind %q: use one of %s", kind, strings.Join(known, ", "))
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

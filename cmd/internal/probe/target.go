package probe

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/shell"
)

// maxTargetBytes leaves room for a hash, and for the cause of an error.
const maxTargetBytes = 120

// parseEndpoint parses [ADDRESS=]URL. It does not quote the text in errors, because that may contain a password.
func parseEndpoint(text string) (u *url.URL, address string, err error) {
	via, rest, hasAddress := strings.Cut(text, "=")
	if hasAddress = hasAddress && !strings.Contains(via, "/"); hasAddress {
		text = rest
	}
	u, err = url.Parse(text)
	if err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https", "tls", "ssh"}, u.Scheme) {
		return nil, "", errors.New("specify a URL such as https://HOST/PATH, tls://HOST:PORT or ssh://HOST")
	}
	host, port := u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443", "ssh": "22"}[u.Scheme])
	if hasAddress {
		if host, port, err = net.SplitHostPort(via); err != nil || host == "" || strings.Contains(host, "@") {
			return nil, "", errors.New("the address before the URL must be HOST:PORT, as in 127.0.0.1:8443=https://www.example.com/")
		}
	}
	_, hasPassword := u.User.Password()
	switch n, err := strconv.ParseUint(port, 10, 16); {
	case err != nil || n == 0:
		return nil, "", errors.New("the URL needs a port from 1 to 65535")
	case hasPassword || (u.User != nil && u.Scheme != "ssh"):
		return nil, "", errors.New("the URL must not contain credentials")
	case (u.Scheme == "tls" || u.Scheme == "ssh") && u.RequestURI() != "/":
		return nil, "", fmt.Errorf("a %s URL has no path", u.Scheme)
	}
	return u, net.JoinHostPort(host, port), nil
}

// Target describes the endpoint in reports. It omits the query of a URL and the arguments of a command,
// which can contain passwords, and then ends in a hash that distinguishes it from similar endpoints.
func (p *Prober) Target() string {
	given := cmp.Or(p.config.URL, strings.TrimSpace(p.config.Command))
	shown, prefix := programOf(given), "command "
	if p.url != nil {
		shown, prefix = given, ""
		if end := strings.IndexAny(shown, "?#;"); end >= 0 {
			shown = shown[:end]
		}
	}
	shown = shell.Redact(shown)
	shown = printable(shown[:min(len(shown), maxTargetBytes)])
	if shown == given {
		return prefix + shown
	}
	// The hash is too short to confirm a guessed password.
	hash := sha256.Sum256([]byte(given))
	return fmt.Sprintf("%s (%x)", strings.TrimSpace(prefix+shown), hash[:2])
}

var (
	// commandPrefix matches what often precedes the program that matters. It matches no quotes or escapes,
	// because a part of a quoted password could then pass for the program.
	commandPrefix = regexp.MustCompile(`^(?:(?:cd\s+(?:[\w./${}-]+|"[\w./${}-]+")\s*(?:&&|;)|\w+=[\w./:-]*\s|timeout\s+[\d.]+s?\s|(?:env|exec|sh|bash|\{)\s)[\s\\]*)*`)
	programName   = regexp.MustCompile(`^([\w./][\w./+-]*)(?:\s|$)`)
)

// programOf returns the program that a shell command runs, or "" if that is not obvious.
func programOf(command string) string {
	match := programName.FindStringSubmatch(commandPrefix.ReplaceAllString(command, ""))
	if match == nil {
		return ""
	}
	return match[1]
}

package certcmd

import "testing"

func TestShellSyntax(t *testing.T) {
	for line, want := range map[string]string{
		"echo renewed && touch reloaded": "&&",
		"cat web.key web.pem>all.pem":    ">",
		"a; b":                           ";",
		"a\nb":                           "\n",
		"kill -HUP $(cat pid)":           "$",
		"kill -HUP `cat pid`":            "`",
		`cp "$CHANCERY_CERT_FILE" /srv`:  "$",
		"cp *.pem /srv":                  "*",
		"cp a.pem ~/tls":                 "~",
		"sh -c 'a' | b":                  "|",
		"systemctl reload nginx\n":       "",
		"sh -c 'a && b > $c'":            "",
		`/bin/bash -c "a && b $c"`:       "",
		`find . -exec touch {} \;`:       "",
		`echo '&&' "|" "\$a" a~ a#b`:     "",
	} {
		if got := shellSyntax(line); got != want {
			t.Errorf("shellSyntax(%q) = %q, want %q", line, got, want)
		}
	}
}

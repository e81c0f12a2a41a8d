package certcmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const unstoredNote = "The cluster has no record of it, so keep the file to revoke it."

// writtenView describes a new certificate and the files that it was written to. keyFile is empty
// unless a private key was written to a file of its own.
func writtenView(s *cmdutil.Session, c *wire.IssuedCertificate, certFile, keyFile string, rootWritten bool) output.View {
	var names []string
	if certs, err := userinput.Certificates("the response", []byte(c.PEM)); err == nil {
		names = flattenNames(pki.CertificateNames(certs[0]))
	}
	rootFile := s.String("root-out")
	if c.RootPEM == "" || !rootWritten {
		rootFile = ""
	}

	v := issuedView(c)
	v.AddField("names", strings.Join(names, " "))
	v.AddField("cert file", fileName(certFile))
	v.AddField("key file", fileName(keyFile))
	v.AddField("root file", fileName(rootFile))

	v.Summary = issuedSummary(s, cmp.Or(shortList(names), c.Subject, "serial "+c.Serial), c.NotAfter)
	if d := c.Deadline; d != nil {
		v.AddField("verifies until", formatDeadline(d))
		v.Summary.Warn("It stops verifying " + output.Relative(d.At.Time()) + ", when a CA certificate in its chain expires. To see which: " + chainHint)
	}
	if isPKCS12(certFile) {
		v.Summary.AddField("Certificate and key", certFile)
	} else {
		v.Summary.AddField("Certificate", fileName(certFile))
	}
	v.Summary.AddField("Private key", fileName(keyFile))
	v.Summary.AddField("Root CA", fileName(rootFile))
	if c.Profile != defaultProfile && c.RenewedFrom == "" {
		v.Summary.AddField("Profile", c.Profile)
	}
	if c.Unstored {
		v.Summary.Note(unstoredNote)
	}
	return v
}

// issuedSummary returns the command's sentence, extended by the lifetime of the new certificate.
func issuedSummary(s *cmdutil.Session, names string, notAfter wire.Time) *output.Summary {
	return s.Summary(names + ", valid for " + output.Duration(time.Until(notAfter.Time())))
}

// fileName returns "" for stdout.
func fileName(name string) string {
	if name == "-" {
		return ""
	}
	return name
}

// shortList joins a few names for a sentence.
func shortList(names []string) string { return listAtMost(3, names) }

func listAtMost(most int, names []string) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return output.List(names)
}

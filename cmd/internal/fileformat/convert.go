package fileformat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/shell"
)

// openSSLCommands has the command that copies each kind of object.
var openSSLCommands = map[string]string{
	labelCertificate: "openssl x509",
	labelRequest:     "openssl req",
	labelCRL:         "openssl crl",
	labelPublicKey:   "openssl pkey -pubin",
	labelPrivateKey:  "openssl pkcs8 -topk8 -nocrypt",
}

// Conversion returns the shell command that copies a misnamed file to the format that its name
// implies, or "" if OpenSSL and keytool cannot do that. The command leaves the file unchanged, because
// the new format may omit the chain, and a daemon may write the file again.
//
// related are the command's other files. A keystore needs both a key and its certificate.
func (f File) Conversion(related []File) string {
	openssl := openSSLCommands[f.label]
	if openssl == "" {
		return ""
	}
	in, out := shell.Quote(f.Name), f.copyName("", filepath.Ext(f.Name))
	switch implied := Implied(f.Name); implied {
	case PEM:
		return fmt.Sprintf("%s -inform DER -in %s -out %s", openssl, in, out)
	case DER:
		return f.convertEach(openssl + " -outform DER")
	case PKCS7:
		if f.label == labelCertificate {
			return fmt.Sprintf("openssl crl2pkcs7 -nocrl -outform DER -certfile %s -out %s", in, out)
		}
		if f.label == labelCRL {
			return f.convertEach("openssl crl2pkcs7 -outform DER")
		}
	case PKCS12, JKS:
		if f.leaf || f.label == labelPrivateKey {
			return f.exportKeystore(related)
		}
		if f.label == labelCertificate {
			return f.importTrustStore(implied, out)
		}
	default:
	}
	return ""
}

// convertEach completes an OpenSSL command that converts only one object. If the file has several,
// each gets a file of its own, because OpenSSL would silently drop all but the first.
func (f File) convertEach(command string) string {
	extension := filepath.Ext(f.Name)
	if f.FitsDER() {
		return fmt.Sprintf("%s -in %s -out %s", command, shell.Quote(f.Name), f.copyName("", extension))
	}
	return f.forEachBlock(command + " -out " + f.copyName("-$n", extension))
}

// exportKeystore writes PKCS#12, which Java reads as a keystore and cert renew can renew.
func (f File) exportKeystore(related []File) string {
	cert, key := "CERT_FILE", "KEY_FILE"
	for _, other := range append([]File{f}, related...) {
		if other.leaf {
			cert = shell.Quote(other.Name)
		} else if other.label == labelPrivateKey {
			key = shell.Quote(other.Name)
		}
	}
	return fmt.Sprintf("openssl pkcs12 -export -in %s -inkey %s -out %s", cert, key, f.copyName("", ".p12"))
}

// importTrustStore uses keytool, because Java ignores the certificates that OpenSSL 3.0 exports without
// a key. The password is Java's default, and protects nothing secret.
func (f File) importTrustStore(format Format, out string) string {
	storeType := "JKS"
	if format == PKCS12 {
		storeType = "PKCS12"
	}
	command := fmt.Sprintf("keytool -importcert -noprompt -storetype %s -storepass changeit -keystore %s", storeType, out)
	if f.objects() == 1 {
		return command + " -alias ca -file " + shell.Quote(f.Name)
	}
	return f.forEachBlock(command + " -alias ca-$n")
}

// forEachBlock returns a loop that pipes each PEM block into command, with its number in $n.
func (f File) forEachBlock(command string) string {
	return fmt.Sprintf("for n in $(seq %d); do awk -v n=$n '/^-----BEGIN/ {i++} i == n' <%s | %s; done", f.objects(), shell.Quote(f.Name), command)
}

// copyName returns the shell word for STEM-converted.EXTENSION, with suffix before the extension. The
// shell expands suffix. If a file's name already begins like that, the stem gets a number, because
// OpenSSL would overwrite a keystore, and keytool would keep trusting an old store's roots.
func (f File) copyName(suffix, extension string) string {
	dir, base := filepath.Split(f.Name)
	stem := strings.TrimSuffix(base, filepath.Ext(base))
	if stem == "" {
		stem = base // such as .keystore
	}
	existing, _ := os.ReadDir(dir + ".") // the command is only advice, so an unreadable directory counts as empty
	unused := stem + "-converted"
	isTaken := func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), unused) }
	for n := 2; slices.ContainsFunc(existing, isTaken); n++ {
		unused = fmt.Sprintf("%s-converted%d", stem, n)
	}
	word := shell.Quote(dir+unused) + suffix
	if extension != "" {
		word += shell.Quote(extension)
	}
	return word
}

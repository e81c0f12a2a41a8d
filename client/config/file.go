package config

import (
	"crypto/x509"
	"encoding/base64"
	"os"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// A File is the content of a context file, which has all that a machine needs to reach a cluster.
// The file is also a valid CA bundle, so its path serves as Context.CA and client.Config.CAFile.
type File struct {
	Addrs []string
	CA    string // PEM certificates, each line ending in a newline
	Token string

	// ProbeKey is the private key with which a consumer's probe logs in, as PKCS#8 DER. It may be nil.
	ProbeKey []byte
	// SigningKey signs the token's changes. It may be empty.
	SigningKey TokenKey
}

const (
	fileHeader  = "chancery-context/1"
	addrsPrefix = "addrs:"
	tokenPrefix = "token:"

	// The key is not a PEM block, so that programs that read the file as a CA bundle skip it.
	probeKeyPrefix = "probe-key:"
	// A file with a key has another header, so that older programs ask for an upgrade.
	probeKeyHeader = fileHeader + ".1"

	// The line has the form of a comment, because the token is useful to programs that sign no changes.
	signingKeyPrefix = "# signing-key:"
)

var apiToken = regexp.MustCompile(`^chy_[0-9a-f]{16}_[\w-]{43}$`)

// IsFile reports whether the value of --context or CHANCERY_CONTEXT is the path of a context file.
// The name of a saved context never contains a slash.
func IsFile(context string) bool { return strings.ContainsAny(context, "/"+string(os.PathSeparator)) }

// Encode returns the text of the file. The token comes last, so that ReadFile notices any truncation.
func (f File) Encode() string {
	header, probeKey := fileHeader, ""
	if len(f.ProbeKey) > 0 {
		header = probeKeyHeader
		probeKey = probeKeyPrefix + " " + base64.StdEncoding.EncodeToString(f.ProbeKey) + "\n"
	}
	var signingKey string
	if f.SigningKey != "" {
		signingKey = signingKeyPrefix + " " + f.SigningKey.line() + "\n"
	}
	return header + "\n" +
		"# Keep this file secret. Pass its path to chancery --context.\n" +
		addrsPrefix + " " + strings.Join(f.Addrs, ",") + "\n" +
		f.CA +
		probeKey +
		signingKey +
		tokenPrefix + " " + f.Token + "\n"
}

// ReadFile reads a context file. It leaves the validation of addresses and certificates to the
// client. Its errors never quote the file, because any line of a damaged one may contain the token.
func ReadFile(path string) (File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return File{}, userinput.Unopened(path, err)
	}
	if !info.Mode().IsRegular() { // clients read the file again, to notice a new token
		return File{}, &userinput.Error{Name: path, Cause: "is not a regular file", Remedy: "pass the file that --context-out wrote"}
	}
	in, err := os.Open(path)
	if err != nil {
		return File{}, userinput.Unopened(path, err)
	}
	defer in.Close()
	b, err := userinput.Read(path, in, userinput.MaxCertificateFile)
	if err != nil {
		return File{}, err
	}
	text, err := userinput.Text(path, b)
	if err != nil {
		return File{}, err
	}
	return parseFile(path, text)
}

func parseFile(path, text string) (File, error) {
	const copyAgain = "copy the file again, or have an admin create another: chancery token create PRINCIPAL --context-out FILE"
	var f File
	var ca strings.Builder
	var number int
	var hasHeader, inCertificate bool
	damaged := func(cause string) (File, error) {
		return File{}, &userinput.Error{Name: path, Line: number, Cause: cause, Remedy: copyAgain}
	}
	for line := range strings.Lines(text) {
		number++
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, signingKeyPrefix):
			if f.SigningKey != "" {
				return damaged("has a second signing key")
			}
			if f.SigningKey = parseTokenKeyLine(strings.TrimPrefix(line, signingKeyPrefix)); f.SigningKey == "" {
				return damaged("has a damaged or incomplete signing key")
			}
		case strings.Contains(line, signingKeyPrefix): // other errors quote addresses and certificates
			return damaged("has a signing key in the wrong place")
		case line == "", strings.HasPrefix(line, "#"):
		case !hasHeader && (line == fileHeader || line == probeKeyHeader):
			hasHeader = true
		case !hasHeader && strings.HasPrefix(line, "chancery-context/"):
			return File{}, &userinput.Error{Name: path, Cause: "has an unknown version, or has lost its line breaks", Remedy: "upgrade this program, or copy the file again"}
		case !hasHeader:
			return File{}, &userinput.Error{Name: path, Cause: "is not a context file, which begins with " + fileHeader, Remedy: "pass the file that --context-out wrote"}
		case strings.HasPrefix(line, tokenPrefix):
			if f.Token != "" {
				return damaged("has a second token")
			}
			f.Token = strings.TrimSpace(strings.TrimPrefix(line, tokenPrefix))
			if !apiToken.MatchString(f.Token) {
				return damaged("has a damaged or incomplete token")
			}
		case userinput.HasToken(line): // other errors quote addresses and certificates
			return damaged("has a token in the wrong place")
		case strings.HasPrefix(line, probeKeyPrefix):
			if f.ProbeKey != nil {
				return damaged("has a second probe key")
			}
			if f.ProbeKey = decodeProbeKey(strings.TrimPrefix(line, probeKeyPrefix)); f.ProbeKey == nil {
				return damaged("has a damaged or incomplete probe key")
			}
		case strings.Contains(line, probeKeyPrefix):
			return damaged("has a probe key in the wrong place")
		case strings.HasPrefix(line, addrsPrefix):
			if f.Addrs != nil {
				return damaged("has a second list of addresses")
			}
			f.Addrs = Split(strings.TrimPrefix(line, addrsPrefix))
		case inCertificate, line == "-----BEGIN CERTIFICATE-----":
			inCertificate = line != "-----END CERTIFICATE-----"
			ca.WriteString(line + "\n")
		default:
			return damaged("is not part of a context file")
		}
	}
	f.CA = ca.String()
	number = 0 // the remaining errors are about the whole file
	switch {
	case !hasHeader:
		return damaged("is empty")
	case f.Token == "":
		return damaged("has no token, so it may be cut off")
	case len(f.Addrs) == 0:
		return damaged("has no addresses")
	case f.CA == "":
		return damaged("has no CA certificate")
	}
	return f, nil
}

// decodeProbeKey returns nil unless text is a private key.
func decodeProbeKey(text string) []byte {
	der, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return nil
	}
	if _, err := x509.ParsePKCS8PrivateKey(der); err != nil {
		return nil
	}
	return der
}

package hsm

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
)

// AWSKMSConfig configures the awskms driver. It is declared here so that programs can validate it
// without linking the AWS SDK. Credentials come from the SDK's default chain.
type AWSKMSConfig struct {
	Region    string
	Endpoint  string // "" = the region's public endpoint
	Namespace string // "CLUSTER/NODE"; the node only uses aliases below alias/chancery/CLUSTER/NODE/
}

const awsRegionPattern = `[a-z]{2,}(?:-[a-z]+)+-[0-9]+`

var (
	awsRegion    = regexp.MustCompile(`^` + awsRegionPattern + `$`)
	awsNamespace = regexp.MustCompile(`^[a-z0-9-]{1,100}/[a-z0-9-]{1,100}$`)
	awsKeyARN    = regexp.MustCompile(`^arn:aws[a-z-]*:kms:(` + awsRegionPattern + `):[0-9]{12}:key/([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|mrk-[0-9a-f]{32})$`)
)

// Validate returns an error that names the invalid setting.
func (c AWSKMSConfig) Validate() error {
	switch {
	case !awsRegion.MatchString(c.Region):
		return fmt.Errorf("keystore.region must be an AWS Region such as eu-west-1, got %q", c.Region)
	case !awsNamespace.MatchString(c.Namespace):
		return fmt.Errorf("keystore.namespace must have the form CLUSTER/NODE and use only a-z, 0-9 and '-', got %q", c.Namespace)
	case c.Endpoint == "":
		return nil
	}
	// The errors do not quote the URL, which may contain a password.
	u, err := url.Parse(c.Endpoint)
	if err != nil || u.Hostname() == "" || u.User != nil || u.RawQuery != "" {
		return errors.New("keystore.endpoint must be a URL without credentials or a query, such as https://kms-fips.us-east-1.amazonaws.com")
	}
	if ip, err := netip.ParseAddr(u.Hostname()); u.Scheme == "https" || u.Scheme == "http" && err == nil && ip.IsLoopback() {
		return nil
	}
	return errors.New("keystore.endpoint must use https; http is only allowed for a loopback IP address")
}

// KeyARN is a parsed AWS KMS key ARN.
type KeyARN struct {
	Region string
	KeyID  string
}

// MultiRegion reports whether the key can have replicas in other regions.
func (a KeyARN) MultiRegion() bool { return strings.HasPrefix(a.KeyID, "mrk-") }

// KeyARN parses a locator that selects an AWS KMS key. It rejects alias ARNs, because an alias can
// be moved to another key.
func (l Locator) KeyARN() (KeyARN, error) {
	m := awsKeyARN.FindStringSubmatch(string(l))
	if m == nil {
		return KeyARN{}, errors.New("an AWS KMS key must be selected by its key ARN: arn:aws:kms:REGION:ACCOUNT:key/KEY_ID")
	}
	return KeyARN{Region: m[1], KeyID: m[2]}, nil
}

package hsm

import (
	"strings"
	"testing"
)

func TestAWSKMSConfigValidate(t *testing.T) {
	for _, tt := range []struct {
		config AWSKMSConfig
		want   string
	}{
		{AWSKMSConfig{"eu-west-1", "", "prod/n1"}, ""},
		{AWSKMSConfig{"us-gov-west-1", "https://kms.example.com", "prod/n1"}, ""},
		{AWSKMSConfig{"eu-west-1", "http://[::1]:8080", "prod/n1"}, ""},
		{AWSKMSConfig{"", "", "prod/n1"}, "keystore.region"},
		{AWSKMSConfig{"eu-west-1a", "", "prod/n1"}, "keystore.region"},
		{AWSKMSConfig{"eu-west-1", "", "prod"}, "keystore.namespace"},
		{AWSKMSConfig{"eu-west-1", "", "prod/n1/"}, "keystore.namespace"},
		{AWSKMSConfig{"eu-west-1", "kms.example.com", "prod/n1"}, "must be a URL"},
		{AWSKMSConfig{"eu-west-1", "https://me:hunter2@kms.example.com", "prod/n1"}, "without credentials"},
		{AWSKMSConfig{"eu-west-1", "http://kms.example.com", "prod/n1"}, "must use https"},
	} {
		got := ""
		if err := tt.config.Validate(); err != nil {
			got = err.Error()
		}
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%+v: got %q, want %q", tt.config, got, tt.want)
		}
	}
}

func TestParseLocatorARN(t *testing.T) {
	const (
		prefix = "arn:aws:kms:eu-west-1:111122223333:"
		single = prefix + "key/1234abcd-12ab-34cd-56ef-1234567890ab"
		multi  = prefix + "key/mrk-1234abcd12ab34cd56ef1234567890ab"
	)
	for text, want := range map[string]Locator{
		single:                                single,
		" " + strings.ToUpper(multi) + "\r\n": multi,

		prefix + "alias/release": "",
		prefix + "key/1234abcd":  "",
		"arn:aws:s3:::bucket":    "",
	} {
		if got, err := ParseLocator(text); got != want || (err == nil) != (want != "") {
			t.Errorf("ParseLocator(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

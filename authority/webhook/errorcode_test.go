package webhook

import (
	"errors"
	"net/url"
	"strings"
	"testing"
)

var secretURL = &url.URL{Path: "/archived/Team_Secret/xkqzvw", RawQuery: "key=query%5Fsecret"}

func TestErrorCode(t *testing.T) {
	const mattermost = `{"id": "web.incoming_webhook.general.app_error", "message": "Failed for incoming webhook xkqzvw.", "status_code": 400}`
	for body, want := range map[string]string{
		"channel_is_archived\r\n":                "channel_is_archived",
		"too_many_attachments":                   "too_many_attachments",
		`{"ok": false, "error": "no_text"}`:      "no_text",
		`{"code": 10015, "message": "xkqzvw"}`:   "code 10015, Unknown Webhook",
		`{"code": 200000}`:                       "code 200000",
		mattermost:                               "web.incoming_webhook.general.app_error",
		`{"code": 4111111111111111}`:             "",
		`{"error": {"code": 400}}`:               "",
		`{"error": "the password is swordfish"}`: "",
		`{"id": "db.internal.test"}`:             "",
		"<html>internal_page</html>":             "",
		"no_service\x1b[2J":                      "",
		"first_line\nsecond_line":                "",
		"swordfish":                              "",
		"team_secret":                            "",
		"query_secret":                           "",
		"unknown_hook_xkqzvw":                    "",
		strings.Repeat("a_", 40) + "a":           "",
		"":                                       "",
	} {
		if got := errorCode([]byte(body), secretURL); got != want {
			t.Errorf("%q: got %q, want %q", body, got, want)
		}
	}
}

func TestErrorOmitsMalformedResponse(t *testing.T) {
	got := withoutResponse(errors.New(`malformed HTTP response "-ERR \"internal\" banner"`), secretURL)
	if want := `malformed HTTP response "..."`; got.Error() != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzErrorCode(f *testing.F) {
	f.Add([]byte("no_service"))
	f.Add([]byte(`{"id": "a.app_error", "code": 50035}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		got := errorCode(body, secretURL)
		unprintable := strings.ContainsFunc(got, func(r rune) bool { return r < ' ' || r > '~' })
		if len(got) > maxCodeBytes || unprintable || strings.Contains(got, "xkqzvw") {
			t.Errorf("got %q", got)
		}
	})
}

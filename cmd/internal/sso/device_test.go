package sso

import (
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// scriptedProvider responds to each poll with the next of its responses, and then repeats the last.
type scriptedProvider struct {
	responses []string // "timeout", "503" or an OAuth error code
	began     time.Time
	polls     []int // seconds after began
}

func (s *scriptedProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := http.StatusOK, `{"device_code": "code", "verification_uri": "https://127.0.0.1:1", "expires_in": 60, "interval": 5}`
	if r.URL.Path == "/token" {
		response := s.responses[min(len(s.polls), len(s.responses)-1)]
		s.polls = append(s.polls, int(time.Since(s.began).Seconds()))
		switch response {
		case "timeout":
			return nil, os.ErrDeadlineExceeded
		case "503":
			status, body = http.StatusServiceUnavailable, ""
		default:
			status, body = http.StatusBadRequest, `{"error": "`+response+`"}`
		}
	}
	return &http.Response{StatusCode: status, Header: http.Header{"Content-Type": {wire.TypeJSON}}, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestDeviceLoginBacksOffDuringOutage(t *testing.T) {
	for _, c := range []struct {
		responses []string
		polls     []int
		want      string
	}{
		{[]string{"timeout", "authorization_pending", "503", "access_denied"}, []int{5, 15, 25, 45}, "access_denied"},
		{[]string{"503"}, []int{5, 15, 35}, "not confirmed in time; at the last failed poll, identity provider corp is unavailable"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &scriptedProvider{responses: c.responses, began: time.Now()}
			p := &Provider{settings: wire.LoginProvider{Name: "corp"}, http: &http.Client{Transport: s},
				metadata: metadata{Device: "https://127.0.0.1:1/device", Token: "https://127.0.0.1:1/token"}}
			_, err := p.DeviceLogin(t.Context(), func(string, string) {})
			checkError(t, err, wire.LoginFailed, c.want)
			if !slices.Equal(s.polls, c.polls) {
				t.Errorf("polled after %v seconds, want %v", s.polls, c.polls)
			}
		})
	}
}

package webhook

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const maxCodeBytes = 64

var (
	// codeSyntax matches Slack's codes, such as no_service, and Mattermost's, such as web.incoming_webhook.text.app_error.
	codeSyntax = regexp.MustCompile(`^([a-z]+(_[a-z]+)+|([a-z_]+\.)+app_error)$`)
	// urlWord matches the parts of a URL that are long enough to be a secret.
	urlWord = regexp.MustCompile(`[\w-]{4,}`)
)

// knownCodes reveal nothing, so they are reported even if they share a word with the URL.
var knownCodes = []string{
	"action_prohibited", "channel_is_archived", "channel_not_found", "invalid_blocks", "invalid_payload", "invalid_token",
	"no_active_hooks", "no_service", "no_service_id", "no_team", "posting_to_general_channel_denied", "team_disabled",
}

var discordErrors = map[int]string{
	10003: "Unknown Channel",
	10015: "Unknown Webhook",
	50027: "Invalid Webhook Token",
	50035: "Invalid Form Body",
}

// errorCode returns the error code in the body of a chat server's response, or "". It never returns free
// text: Mattermost's messages contain the URL's secret, and the URL may lead to an internal page.
func errorCode(body []byte, u *url.URL) string {
	var object struct {
		Error string // Slack
		ID    string // Mattermost
		Code  int    // Discord
	}
	code := strings.TrimSpace(string(body))
	if json.Unmarshal(body, &object) == nil {
		code = cmp.Or(object.Error, object.ID)
	}
	switch {
	case slices.Contains(knownCodes, code):
		return code
	case len(code) <= maxCodeBytes && codeSyntax.MatchString(code) && !echoesURL(code, u):
		return code
	case discordErrors[object.Code] != "":
		return fmt.Sprintf("code %d, %s", object.Code, discordErrors[object.Code])
	case object.Code >= 10_000 && object.Code < 1_000_000: // the range of Discord's codes
		return fmt.Sprintf("code %d", object.Code)
	}
	return ""
}

// echoesURL reports whether code may repeat a part of the URL's path or query.
func echoesURL(code string, u *url.URL) bool {
	query, err := url.QueryUnescape(u.RawQuery)
	if err != nil {
		query = u.RawQuery
	}
	secret := strings.ToLower(u.Path + "?" + query)
	return strings.Contains(secret, code) || slices.ContainsFunc(urlWord.FindAllString(secret, -1), func(word string) bool {
		return strings.Contains(code, word)
	})
}

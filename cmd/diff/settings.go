package diff

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (c *comparison) settings() {
	was, is := &c.was.cluster, &c.is.cluster
	if was.Epoch != is.Epoch {
		c.add(Change{Subject: "cluster", What: fmt.Sprintf("epoch %d became %d", was.Epoch, is.Epoch), Acts: c.is.acts("", state.EventEpochChanged), Note: "a recovery is not undone"})
	}
	if was.Format != is.Format {
		c.add(Change{Subject: "cluster", What: fmt.Sprintf("format %d became %d", was.Format, is.Format), Acts: c.is.acts("", state.EventClusterFormatRaised), Note: "older versions cannot read it"})
	}
	var terms []difference // they depend on each other: a lease is at least as long as the age of a request
	var tls []difference   // they are set and removed together
	for _, f := range differences(was.Settings, is.Settings) {
		if f.name == "lease" || f.name == "request_age" || f.name == "timing" {
			terms = append(terms, f)
			continue
		}
		if f.name == "tls_issuer" || f.name == "tls_names" {
			tls = append(tls, f)
			continue
		}
		if f.name == "webhooks" && slices.ContainsFunc(slices.Concat(was.Settings.Webhooks, is.Settings.Webhooks), isSlack) {
			c.slackWebhooks(was.Settings, is.Settings)
			continue
		}
		c.setting(f)
	}
	if len(tls) > 0 {
		c.setting(tls...)
	}
	if len(terms) > 0 {
		c.setting(terms...)
	}
}

// defaultWords spells the defaults of the settings for which cluster set rejects an empty value.
var defaultWords = map[string]string{"timing": lifecycle.TimingLocal, "signed_changes": string(lifecycle.SignaturesOptional)}

func (c *comparison) setting(fields ...difference) {
	words, plain := []string{"cluster", "set"}, true
	for _, f := range fields {
		if word, ok := defaultWords[f.name]; ok && string(f.was) == `""` {
			f.was = []byte(word)
		}
		plain = plain && f.was[0] != '[' && string(f.was) != "null" && !strings.ContainsAny(string(f.was), ` \{`)
		words = append(words, f.name+"="+strings.Trim(string(f.was), `"`))
	}
	ch := Change{Subject: "settings", What: changed(fields), Acts: c.is.acts("", state.EventClusterSettingsChanged), Undo: typed(words...)}
	if !plain {
		ch.Undo = fed([]string{object(fields)}, "cluster", "set", "--file", "-")
	}
	c.add(ch)
}

func isSlack(w lifecycle.Webhook) bool { return w.Format == lifecycle.WebhookSlack }

// slackWebhooks reports changed webhooks without an undo command, which would contain their secrets.
func (c *comparison) slackWebhooks(was, is lifecycle.Settings) {
	redacted := func(s lifecycle.Settings) []byte { return encode(reflect.ValueOf(s.WithoutSlackURLs().Webhooks)) }
	c.add(Change{Subject: "settings", What: changed([]difference{{"webhooks", redacted(was), redacted(is)}}),
		Acts: c.is.acts("", state.EventClusterSettingsChanged), Note: "Slack URLs are redacted: restore the webhooks with chancery cluster set --file FILE"})
}

package clustercmd

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Setting documents a cluster setting for help and the reference.
type Setting struct{ Name, Description, Default string }

// keepForever is how the command line writes a retention period that is not set.
const keepForever = "forever"

var retentionSettings = []string{"audit_retention", "certificate_retention"}

// resetByEmpty lists the settings that an empty value resets. Resetting them grants nothing.
var resetByEmpty = append([]string{"break_glass", "console_url", "leader_regions", "public_url", "public_urls", "region_urls", "timing"}, retentionSettings...)

// resetByNone lists the settings that the value "none" resets. A file may leave them empty, because
// that is how cluster show prints them.
var resetByNone = []string{"public_url", "public_urls", "region_urls", "break_glass", "tls_issuer", "tls_names", "vault_mounts"}

// removedByNone lists the safeguards that the value "none" removes.
var removedByNone = []string{"approvals", "backup", "webhooks"}

func emptySettingError(name string) error {
	remedy := "pass a value"
	switch {
	case slices.Contains(removedByNone, name), slices.Contains(resetByNone, name):
		remedy = "to remove the setting, pass " + name + "=none"
	case name == "signed_changes":
		remedy = "pass signed_changes=required or signed_changes=optional"
	}
	return cmdutil.EmptyError(name, remedy)
}

// checkNullOwners rejects "owners": null, which a template writes for a missing value. It would
// decode as a webhook without a filter.
func checkNullOwners(changes map[string]any) error {
	encoded, err := json.Marshal(changes)
	if err != nil {
		return fmt.Errorf("encode the settings: %w", err)
	}
	var settings struct { // like lifecycle.Settings, it matches names in any case
		Webhooks []struct{ Owners json.RawMessage }
	}
	if err := json.Unmarshal(encoded, &settings); err != nil {
		return fmt.Errorf("decode the webhooks: %w", err)
	}
	for _, w := range settings.Webhooks {
		if string(w.Owners) == "null" {
			return cmdutil.EmptyError("the owners of a webhook", "list the owners, or remove the field")
		}
	}
	return nil
}

// inlineFiles replaces the file names in the changed settings, which are relative to file.
func inlineFiles(changes map[string]any, file string) error {
	for name, value := range changes {
		isWebhooks := strings.EqualFold(name, "webhooks") // JSON matches names in any case
		if !isWebhooks && !strings.EqualFold(name, "backup") {
			continue
		}
		encoded, err := json.Marshal(map[string]any{name: value})
		if err != nil {
			return fmt.Errorf("encode the settings: %w", err)
		}
		var settings lifecycle.Settings
		if err := userinput.JSON("the command line", encoded, &settings); err != nil {
			return cmdutil.Usagef("%v", err)
		}
		if err := manifest.InlineFiles(&settings, manifest.FileReader(file)); err != nil {
			return wire.Errorf(wire.Invalid, "%v", err) // as the cluster refuses an invalid inline value
		}
		if isWebhooks {
			changes[name] = settings.Webhooks
		} else {
			changes[name] = settings.Backup
		}
	}
	return nil
}

// removedSafeguards returns a warning for each safeguard that is in before but not in after.
func removedSafeguards(before, after lifecycle.Settings) (warnings []string) {
	if before.SignedChanges == lifecycle.SignaturesRequired && after.SignedChanges != lifecycle.SignaturesRequired {
		warnings = append(warnings, "this change sets signed_changes to optional: nodes then accept unsigned requests that grant more access")
	}
	if len(before.Approvals) > 0 && len(after.Approvals) == 0 {
		warnings = append(warnings, "this change removes all approval rules")
	}
	if before.Backup != nil && after.Backup == nil {
		warnings = append(warnings, "this change removes the backup setting: nodes then write no backups")
	}
	if before.PublicURL != "" && after.PublicURL == "" {
		warnings = append(warnings, "this change removes public_url: new certificates then link to the CRLs and OCSP of single nodes")
	}
	if slices.ContainsFunc(before.TLSNames, func(name string) bool { return !slices.Contains(after.TLSNames, name) }) {
		warnings = append(warnings, "this change removes a name from tls_names: clients that trust only the root can no longer use it, and callers can get certificates for it")
	}
	if len(before.Webhooks) > 0 && len(after.Webhooks) == 0 {
		warnings = append(warnings, "this change removes all webhooks")
	}
	for _, w := range after.Webhooks {
		if old := before.Webhook(w.Name); old != nil && old.Owners != nil && w.Owners == nil {
			warnings = append(warnings, "this change removes the owners of webhook "+w.Name+": it then receives the events of all owners")
		}
	}
	return warnings
}

// Settings returns every cluster setting, the most used first.
func Settings() []Setting {
	defaults := lifecycle.DefaultSettings()
	lease, age := defaults.SigningTerms()
	wanLease, _ := lifecycle.Settings{Timing: lifecycle.TimingWAN}.SigningTerms()
	return []Setting{
		{"public_url", "base URL for CRL, OCSP and JWKS links, such as http://pki.example.com. Use an address that reaches all nodes, such as a load balancer", "each node's own address"},
		{"public_urls", "comma-separated base URLs that clients try, in order, if they cannot reach public_url",
			"every voter's public address"},
		{"tls_issuer", "issuer of each node's server certificate for tls_names, so that clients of the API and public ports need only that issuer's root", "none"},
		{"tls_names", "comma-separated host names that lead to all nodes, such as pki.example.com. No caller can get a certificate for these names, or a wildcard that covers them", "none"},
		{"vault_mounts", "paths of the listener for Vault's clients, as comma-separated PATH=NAME pairs, such as pki_int=corp,ssh=people,transit=*. NAME is an issuer, an SSH key, or a pattern of transit keys. A mount grants no permission, but publishes an SSH key's public key", "none"},
		{"console_url", "base URL for console links in status and events, such as https://console.example.com:7600",
			"no links"},
		{"lease", "how long a node may keep signing after losing contact with the leader",
			lease.String() + ", or " + wanLease.String() + " with timing=wan"},
		{"request_age", "time limit for a signing request. If a request takes longer, the node discards the signature", age.String()},
		{"timing", "preset for the cluster's timeouts. Use 'local' for nodes at one site, or 'wan' for round trips of up to 300 ms between nodes", lifecycle.TimingLocal},
		{"leader_regions", "comma-separated regions where the leader should run, in order of preference", "any region"},
		{"region_urls", "base URL for each region, as comma-separated REGION=URL pairs. In a certificate's CRL and OCSP links, the issuing region's URL comes first", "none"},
		{"max_token_ttl", "maximum lifetime of an API token", defaults.MaxTokenTTL.String()},
		{"business_reason_confirm", "how often owners must confirm that their keys are still needed, from 1d to ten years",
			defaults.BusinessReasonConfirm.String()},
		{"checkpoint_every", "how often the nodes check that they all have the same data", defaults.CheckpointEvery.String()},
		{"insecure_trust_anchors", "whether remote clients may fetch root certificates and public keys over plain HTTP, where an attacker could replace them", "false"},
		{"approvals", "rules that specify which changes require approval, and from whom. Set them with --file", "none"},
		{"signed_changes", "whether callers must sign requests that can grant more access, such as adding a role: 'optional' or 'required'. Callers sign with an SSH key, or with the key of a client certificate or token. With 'required', every node rejects such a request if it is unsigned", string(lifecycle.SignaturesRequired)},
		{"break_glass", "comma-separated admins who may bypass approval rules with --break-glass. Each bypass is logged as an event", "none"},
		{"webhooks", "endpoints that receive signed events or Slack messages, each with a name, url and kinds, and optionally a format, owners, notice and ca. Set them with --file", "none"},
		{"backup", "backup interval, retention and encryption recipients, such as " +
			`'{"every": "6h", "keep": "14d", "recipients": ["age1..."]}'`, "none"},
		{"audit_retention", "how long nodes keep audit records: at least 1d, or forever. A record is " +
			"deleted only after it is backed up", keepForever},
		{"certificate_retention", "how long certificates are kept after they expire: at least 1d, or forever. A certificate is " +
			"deleted only after it is backed up", keepForever},
	}
}

func settingTerms() *cmdutil.TermList {
	list := &cmdutil.TermList{Heading: "Settings"}
	for _, s := range Settings() {
		list.Terms = append(list.Terms, cmdutil.Term{Name: s.Name, Text: s.Description + " (default: " + s.Default + ")"})
	}
	return list
}

func settingNames() (names []string) {
	for _, s := range Settings() {
		names = append(names, s.Name+"=")
	}
	return names
}

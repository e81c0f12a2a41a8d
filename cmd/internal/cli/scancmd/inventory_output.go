package scancmd

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cbom"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/scan"
)

const formatCycloneDX = "cyclonedx"

// What a terminal shows of the lists that can be long.
const (
	screenLines      = 22 // of 24: the error and the prompt follow
	maxShownPrivate  = 10
	maxShownSkipped  = 3
	listAllInAFormat = "-o table lists all"
)

var nextSteps = map[keyStatus]string{
	statusExposed: "replace it, and remove it from these places; never import it",
	statusPrivate: "if it is in use, move it to the cluster with chancery key import or chancery issuer create --file",
	statusTrusted: "find its owner",
}

// printInventory is print for --all. On a terminal, it leaves room for the summary.
func (r report) printInventory(s *cmdutil.Session, summary *output.Summary) error {
	var err error
	switch s.Format {
	case formatCycloneDX:
		err = output.WriteJSON(s.Out, r.bom())
	case output.FormatTable:
		text := r.view(s.Format).Text
		if text != "" {
			text += "\n"
		}
		text += r.exposedText()
		private := r.privateLines()
		if s.IsText() {
			private = fitScreen(private, output.NewTerminal(s.Out).Width(), text, r.Warnings, summary)
		}
		err = s.Print(output.View{Text: text + strings.Join(private, "") + r.counts(len(private))})
	case output.FormatJSON, output.FormatYAML, output.FormatTOML:
		err = s.Print(output.View{Value: r})
	default:
		err = s.Print(r.keyTable(s.Format))
	}
	if err != nil {
		return err
	}
	s.Receiptf("compared with %s", r.Compared)
	r.printReceipts(s)
	return nil
}

// longWord matches a path or URL in prose, which may get lines of its own.
var longWord = regexp.MustCompile(` (\S{32,}) ?`)

// fitScreen returns the first lines, as many as fit on a screen beside the rest of the output.
func fitScreen(lines []string, width int, text string, warnings []string, summary *output.Summary) []string {
	const wrapMargin = 6 // prose is indented, and breaks between words
	height := func(text string, margin int) (n int) {
		for line := range strings.Lines(text) {
			n++
			if width > margin {
				n += max(0, len(strings.TrimSuffix(line, "\n"))-1) / (width - margin)
			}
		}
		return n
	}
	prose := append([]string{summary.Sentence}, warnings...)
	for _, m := range summary.Messages {
		prose = append(prose, m.Text)
	}
	if summary.Next.Command != "" {
		prose = append(prose, summary.Next.Label+": "+summary.Next.Command)
	}
	const countLines = 1
	room := screenLines - countLines - height(text, 0) - height(longWord.ReplaceAllString(strings.Join(prose, "\n"), "\n$1\n"), wrapMargin)
	for i, line := range lines {
		room -= height(line, 0)
		if i == maxShownPrivate || room < 0 {
			return lines[:i]
		}
	}
	return lines
}

func (r report) exposedText() string {
	var b strings.Builder
	for _, key := range r.Keys[:r.count(statusExposed)] {
		var rows [][]string
		for _, subject := range key.Subjects {
			rows = append(rows, []string{"  subject", subject})
		}
		if key.ExpiresAt != 0 {
			rows = append(rows, []string{"  expires", output.Time(key.ExpiresAt)})
		}
		for _, at := range key.Private {
			rows = append(rows, []string{"  private key", at.String()})
		}
		for _, at := range key.Public {
			rows = append(rows, []string{"  public key", at.String()})
		}
		for _, t := range key.TrustedBy {
			rows = append(rows, []string{"  trusted by", t.String()})
		}
		if key.MorePlaces > 0 {
			rows = append(rows, []string{"  more places", fmt.Sprint(key.MorePlaces)})
		}
		rows = append(rows, []string{"  next", nextSteps[statusExposed]})
		fmt.Fprintf(&b, "%s  %s  %s\n", key.Status, key.Algorithm, cmp.Or(key.SSHFingerprint, key.SPKIHash))
		_ = output.WriteColumns(&b, rows, 2, ": ") // a Builder never fails
	}
	return b.String()
}

func (r report) privateLines() (lines []string) {
	for _, key := range r.Keys {
		if key.Status != statusPrivate {
			continue
		}
		line := fmt.Sprintf("%s  %-10s  %s", key.Status, key.Algorithm, key.Private[0])
		if more := len(key.Private) - 1; more > 0 {
			line += fmt.Sprintf(" and %d more", more)
		}
		if key.Note != "" {
			line += " (" + key.Note + ")"
		}
		lines = append(lines, line+"\n")
	}
	return lines
}

func (r report) counts(shownPrivate int) string {
	var parts []string
	for _, status := range keyStatuses {
		part := fmt.Sprintf("%s: %d", status, r.count(status))
		if status == statusPrivate && shownPrivate < r.count(status) {
			part += " (" + listAllInAFormat + ")"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "; ") + "\n"
}

func (t trust) String() string {
	if t.CA == "" {
		return t.place.String()
	}
	return fmt.Sprintf("%s, through the CA %s (%s)", t.place, t.CA, t.Note)
}

// String completes "compared with".
func (c *compared) String() string {
	if len(c.Limits) == 0 {
		return "no trusted source, so a private key may still be in use; pass --trusted with what production trusts"
	}
	return fmt.Sprintf("%s in %s; others may trust a private key; %s",
		output.Count(c.Keys, "key"), output.Count(c.Sources, "trusted source"), strings.Join(c.Limits, "; "))
}

// inventorySummary is summary for --all. It has a check mark only if no private key was found.
func (r report) inventorySummary(passed, offline bool) *output.Summary {
	exposed, private := r.count(statusExposed), r.count(statusPrivate)
	found := output.Count(len(r.Keys), "key pair")
	if !offline {
		found = output.Count(len(r.Keys), "unmanaged key pair") + " and " + output.Count(len(r.Items), "item") + " of this cluster"
	}
	sum := &output.Summary{Status: output.Warning, Sentence: fmt.Sprintf("Scanned %s (%s), and found %s.",
		output.Count(r.Read.Files, "file"), output.Bytes(r.Read.Bytes), found)}
	if exposed > 0 {
		sum.AddSentence(fmt.Sprintf("%d %s exposed.", exposed, output.Plural(exposed, "is", "are")))
	}
	if passed && exposed+private+len(r.Skipped)+len(r.Warnings) == 0 {
		sum.Status = output.Done
	}
	shown := r.Skipped
	if len(shown) > maxShownSkipped {
		shown = nil
		// A gap in a trusted source affects the status of every key.
		if i := slices.IndexFunc(r.Skipped, func(s skipped) bool { return s.Trusted }); i >= 0 {
			shown = r.Skipped[i : i+1]
		}
	}
	for _, skip := range shown {
		sum.Messages = append(sum.Messages, output.Message{Status: output.Warning, Text: skip.String()})
	}
	if len(shown) < len(r.Skipped) {
		sum.Warn(fmt.Sprintf("Skipped %d files or keys; %s.", len(r.Skipped), listAllInAFormat))
	}
	sum.Note("Compared with " + r.Compared.String() + ".")
	sum.Note("Not searched: " + strings.Join(r.NotSearched, "; ") + ".")
	if private > 0 && exposed == 0 {
		sum.Next = output.Step{Label: "To manage a key that is in use", Command: "chancery key import --help"}
	}
	return sum
}

// places returns all places of k, those of its private key first.
func (k *keyPair) places() []place {
	places := slices.Concat(k.Private, k.Public)
	for _, t := range k.TrustedBy {
		places = append(places, t.place)
	}
	return places
}

// keyTable appends columns to the table of items, and a row for each key pair, at its first place.
func (r report) keyTable(format string) output.View {
	v := r.view(format)
	v.Header = append(v.Header, "ALGORITHM", "SPKI SHA256", "SSH FINGERPRINT", "TRUSTED BY")
	for i := range v.Rows {
		v.Rows[i] = append(v.Rows[i], "-", "-", "-", "-")
	}
	for _, key := range r.Keys {
		at, kind := key.places()[0], scan.PublicKey
		if len(key.Private) > 0 {
			kind = scan.PrivateKey
		}
		var trustedBy []string
		for _, t := range key.TrustedBy {
			trustedBy = append(trustedBy, t.String())
		}
		v.AddRow(printable(at.Path), printable(at.Path), output.Number(uint64(at.Line)), output.OrDash(at.Commit), output.OrDash(printable(at.File)),
			string(kind), string(key.Status), "-", output.OrDash(strings.Join(key.Subjects, "; ")), output.Time(key.ExpiresAt), cmp.Or(key.Note, nextSteps[key.Status]),
			key.Algorithm, output.OrDash(key.SPKIHash), output.OrDash(key.SSHFingerprint), output.OrDash(strings.Join(trustedBy, "; ")))
	}
	return v
}

// bom describes the unmanaged keys. A bill is read without the command's stderr, so it includes the limits.
func (r report) bom() *cbom.BOM {
	bom := cbom.New(time.Now())
	for _, key := range r.Keys {
		found := cbom.FoundKey{ID: key.id, Algorithm: key.Algorithm, Status: string(key.Status), Private: len(key.Private) > 0, Subjects: key.Subjects}
		add := func(at place, context string) {
			location := at.Path
			if at.File != "" {
				location += "!" + at.File
			}
			found.Occurrences = append(found.Occurrences, cbom.Occurrence{Location: location, Line: at.Line, Context: context})
		}
		for _, at := range key.Private {
			add(at, "private key")
		}
		for _, at := range key.Public {
			add(at, "public key")
		}
		for _, t := range key.TrustedBy {
			add(t.place, "trusted by "+t.String())
		}
		bom.AddFoundKey(found)
	}
	bom.AddLimit("compared with " + r.Compared.String())
	bom.AddLimit("not searched: " + strings.Join(r.NotSearched, "; "))
	if len(r.Items) > 0 {
		bom.AddLimit("omitted: " + output.Count(len(r.Items), "item") + " of the cluster, which -o json lists")
	}
	for _, warning := range r.Warnings {
		bom.AddLimit(warning)
	}
	for _, skip := range r.Skipped {
		bom.AddLimit(skip.String())
	}
	return bom
}

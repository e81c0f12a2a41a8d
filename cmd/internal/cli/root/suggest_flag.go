package root

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// synonymousFlags returns the flags that do what name does in other tools.
func synonymousFlags(name string, flags []cmdutil.Flag) []string {
	if cmdutil.FindFlag(flags, name) != nil {
		return []string{name}
	}
	var found []string
	for _, candidate := range translate(flagSynonyms, name) {
		if cmdutil.FindFlag(flags, candidate) != nil && !slices.Contains(found, candidate) {
			found = append(found, candidate)
		}
	}
	return found
}

// synonymousFlag returns the first of synonymousFlags, or "".
func synonymousFlag(name string, flags []cmdutil.Flag) string {
	return cmp.Or(synonymousFlags(name, flags)...)
}

// similarFlag returns the only flag that name misspells, abbreviates or extends, or "". A shared
// prefix is not enough, because opposites have one too.
func similarFlag(name string, flags []cmdutil.Flag) string {
	var found []string
	for _, f := range flags {
		known := f.Names()[0]
		extends := strings.HasPrefix(name, known+"-") || (len(known) > 2 && strings.HasPrefix(name, known))
		if extends || isMisspelling(name, known) {
			found = append(found, known)
		}
	}
	if len(found) != 1 {
		return ""
	}
	return found[0]
}

// argumentFor returns the argument that the command takes in place of a flag, or "".
func argumentFor(flag string, s suggestion) string {
	candidates := append(translate(argumentFlags, flag), strings.ToUpper(flag))
	if strings.HasPrefix(s.name, flag+" ") { // the flag repeats the noun
		candidates = append(candidates, "NAME")
	}
	for arg := range strings.FieldsFuncSeq(s.command.Args, func(r rune) bool { return strings.ContainsRune(" []|.", r) }) {
		if slices.Contains(candidates, arg) {
			return arg
		}
	}
	return ""
}

package gitrepo

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const branchPrefix, tagPrefix, trackingPrefix = "refs/heads/", "refs/tags/", "refs/remotes/"

// maxRemotes bounds the searches of packed-refs and of the reflogs.
const maxRemotes = 1000

// Reasons for which a repository lacks a part of a remote's history. REMOTE stands for its name.
const (
	unreadableConfig = "git's configuration is unreadable, so the clone may be incomplete; correct it, or scan a new clone"

	singleBranch = "the clone has only some branches of REMOTE; run git remote set-branches REMOTE '*' && git fetch --tags REMOTE, and scan again"
	excludedRefs = "a negative refspec excludes branches or tags of REMOTE; remove it, run git fetch --tags REMOTE, and scan again"
	noTags       = "the clone omits the tags of REMOTE; run git config remote.REMOTE.tagOpt --tags && git fetch REMOTE, and scan again"
	neverFetched = "the branches of REMOTE have not been fetched; run git fetch --tags REMOTE, and scan again"
	narrowFetch  = "only some branches of REMOTE have been fetched; run git fetch --tags REMOTE && git remote set-head REMOTE --auto, and scan again"
	bareShallow  = "a bare shallow clone may have only one branch of REMOTE; run git fetch --tags REMOTE '+refs/heads/*:refs/heads/*', and scan again"
)

type remote struct {
	name     string
	url      string
	only     bool // the repository has no other remote
	checkout bool // the repository has a working tree
	refspecs []string
	noTags   bool
	included bool // its refspecs may be in an included file
	upstream bool // a local branch follows it, as after any clone of a branch
}

// remotesOf returns the remotes in the order of their first setting.
func remotesOf(settings []setting) (remotes []*remote) {
	byName := map[string]*remote{}
	checkout := hasWorkingTree(settings)
	named := func(name string) *remote {
		if byName[name] == nil {
			byName[name] = &remote{name: name, checkout: checkout}
			remotes = append(remotes, byName[name])
		}
		return byName[name]
	}
	for _, s := range settings {
		switch s.section + "." + s.key {
		case "remote.url":
			r := named(s.subsection)
			r.url = cmp.Or(r.url, s.value) // git fetches from the first
		case "remote.fetch":
			r := named(s.subsection)
			r.refspecs = append(r.refspecs, s.value)
		case "remote.tagopt":
			named(s.subsection).noTags = s.value == "--no-tags"
		case "branch.remote":
			named(s.value).upstream = true
		}
	}
	return slices.DeleteFunc(remotes, func(r *remote) bool { return r.url == "" })
}

var plainName = regexp.MustCompile(`^\w[\w./-]{0,63}$`)

// explain inserts the remote's name into a reason, unless it could be an option or shell syntax.
func (r *remote) explain(reason string) string {
	if !plainName.MatchString(r.name) {
		return reason
	}
	return strings.ReplaceAll(reason, "REMOTE", r.name)
}

func splitRefspec(refspec string) (source, destination string) {
	source, destination, _ = strings.Cut(strings.TrimPrefix(refspec, "+"), ":")
	return source, destination
}

// covers reports whether a refspec fetches every ref with the prefix.
func covers(refspec, prefix string) bool {
	source, _ := splitRefspec(refspec)
	stem, ok := strings.CutSuffix(source, "*")
	return ok && strings.HasPrefix(prefix, stem)
}

func anyCovers(refspecs []string, prefix string) bool {
	return slices.ContainsFunc(refspecs, func(refspec string) bool { return covers(refspec, prefix) })
}

// excludesHistory reports whether a refspec is negative, and may match a branch or a tag.
func excludesHistory(refspec string) bool {
	pattern, negative := strings.CutPrefix(refspec, "^")
	stem, _, isPattern := strings.Cut(pattern, "*")
	return negative && slices.ContainsFunc([]string{branchPrefix, tagPrefix}, func(prefix string) bool {
		return strings.HasPrefix(stem, prefix) || (isPattern && strings.HasPrefix(prefix, stem))
	})
}

// configuredGaps returns what the remote's settings leave out. Only a bare clone may do without a refspec
// for all branches: it has none, whether or not it is complete.
func (r *remote) configuredGaps() (reasons []string) {
	if (r.checkout || len(r.refspecs) > 0) && !anyCovers(r.refspecs, branchPrefix) {
		reason := singleBranch
		if r.included || len(r.refspecs) == 0 { // git fails to replace a refspec that is not in its own file
			reason = strings.Replace(reason, "set-branches", "set-branches --add", 1)
		}
		reasons = append(reasons, r.explain(reason))
	}
	if slices.ContainsFunc(r.refspecs, excludesHistory) {
		reasons = append(reasons, r.explain(excludedRefs))
	}
	if r.noTags && !anyCovers(r.refspecs, tagPrefix) {
		reasons = append(reasons, r.explain(noTags))
	}
	return reasons
}

// ConfigGaps is RemoteGaps for a repository of which only the configuration is at hand. It returns nothing
// for other text.
func ConfigGaps(text string) (reasons []string) {
	settings, _ := parseConfig(text) // other programs have files with the same name
	if slices.ContainsFunc(settings, func(s setting) bool { return s.key == "repositoryformatversion" }) {
		for _, r := range remotesOf(settings) {
			reasons = append(reasons, r.configuredGaps()...)
		}
	}
	return reasons
}

// RemoteGaps returns the reasons for which the repository in a git directory lacks branches or tags of its
// remotes, each with the commands that fetch them.
func RemoteGaps(dir string) (reasons []string) {
	var config configReader
	err := config.read(filepath.Join(dir, "config"), false)
	remotes := remotesOf(config.settings)
	if err != nil || len(remotes) > maxRemotes {
		return []string{unreadableConfig}
	}
	if len(remotes) == 0 && hasWorkingTree(config.settings) && hasFetched(dir) {
		return []string{noRemote}
	}
	for _, r := range remotes {
		r.included = config.files > 1
		r.only = len(remotes) == 1
		if gaps := r.configuredGaps(); len(gaps) > 0 {
			reasons = append(reasons, gaps...)
		} else if reason := r.fetchGap(dir); reason != "" {
			reasons = append(reasons, r.explain(reason))
		}
	}
	return reasons
}

// trackingDirectory returns the prefix of the remote-tracking branches, such as refs/remotes/origin/.
func (r *remote) trackingDirectory() (prefix string, ok bool) {
	for _, refspec := range r.refspecs {
		source, destination := splitRefspec(refspec)
		prefix, ok = strings.CutSuffix(destination, "*")
		if ok && source == branchPrefix+"*" && strings.HasPrefix(prefix, trackingPrefix) && filepath.IsLocal(prefix) {
			return prefix, true
		}
	}
	return "", false
}

// fetchGap returns how the traces of earlier fetches show that they omitted branches, or "". CI systems
// configure all branches, but fetch only what they name on the command line.
func (r *remote) fetchGap(dir string) string {
	if len(r.refspecs) == 0 && exists(filepath.Join(dir, "shallow")) {
		return bareShallow
	}
	prefix, ok := r.trackingDirectory()
	if !ok || exists(filepath.Join(dir, "reftable")) { // reftable stores refs and reflogs in a binary format
		return ""
	}
	if hasDeliberateHead(dir, prefix) {
		return ""
	}
	lastFetch, err := readFile(filepath.Join(dir, "FETCH_HEAD"))
	if !hasRefs(dir, prefix) {
		contacted := r.upstream || err == nil
		if contacted && lastFetch == "" { // the remote was empty
			return ""
		}
		return neverFetched
	}
	refspecs := r.loggedRefspecs(filepath.Join(dir, "logs", prefix))
	if len(refspecs) == 0 || anyCovers(refspecs, branchPrefix) {
		return ""
	}
	// A fetch that changes no ref is not logged. It shows if the last fetch cannot have been a logged one.
	if r.usedConfiguredRefspecs(lastFetch) {
		return ""
	}
	// If the remote has only the upstream branch, a fetch of all branches looks like a fetch of that one.
	onlyBranchesAndTags := strings.Contains(lastFetch, "\tbranch '") && !strings.Contains(lastFetch, "\t'")
	if r.upstream && onlyBranchesAndTags && slices.ContainsFunc(refspecs, ciRefspec.MatchString) {
		return ""
	}
	return narrowFetch
}

// usedConfiguredRefspecs reports whether FETCH_HEAD is from a fetch of this remote without a refspec on
// the command line. Only such a fetch marks a branch as not-for-merge.
func (r *remote) usedConfiguredRefspecs(lastFetch string) bool {
	address := r.url[strings.LastIndexByte(r.url, '@')+1:] // FETCH_HEAD omits the user
	address = strings.TrimSuffix(strings.TrimRight(address, "/"), ".git")
	for line := range strings.Lines(lastFetch) {
		// The URL may differ because of url.*.insteadOf, so compare it only if there are other remotes.
		if strings.Contains(line, "\tnot-for-merge\tbranch '") && (r.only || strings.HasSuffix(line, address+"\n")) {
			return true
		}
	}
	return false
}

// hasDeliberateHead reports whether git clone or git remote set-head has set the remote's HEAD. Some
// versions of git, such as 2.49, also create it when they fetch a single branch.
func hasDeliberateHead(dir, prefix string) bool {
	log, _ := readFile(filepath.Join(dir, "logs", prefix, "HEAD")) // the scan lists what is unreadable
	onlyFetched := log != "" && strings.Count(log, "\tfetch\n") == strings.Count(log, "\n")
	return exists(filepath.Join(dir, prefix, "HEAD")) && !onlyFetched
}

// ciRefspec matches the refspecs for a commit ID, and for the refs of pull requests and pipelines.
var ciRefspec = regexp.MustCompile(`^\+?(?:[0-9a-f]{40}|refs/(?:pull|pipelines|merge-requests)/)`)

// filesIn returns the regular files below a directory that may not exist.
func filesIn(dir string) (paths []string) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error { // the scan lists what is unreadable
		if err == nil && entry.Type().IsRegular() {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

func hasRefs(dir, prefix string) bool {
	if len(filesIn(filepath.Join(dir, prefix))) > 0 {
		return true
	}
	packed, err := readFile(filepath.Join(dir, "packed-refs"))
	isLarge := err != nil && !os.IsNotExist(err)
	return isLarge || strings.Contains(packed, " "+prefix)
}

// loggedRefspecs returns the refspecs of the fetches in the reflogs below a directory.
func (r *remote) loggedRefspecs(logs string) (refspecs []string) {
	for _, path := range filesIn(logs) {
		if path == filepath.Join(logs, "HEAD") { // its entries omit the arguments
			continue
		}
		log, _ := readFile(path) // the scan lists what is unreadable
		for line := range strings.Lines(log) {
			_, message, _ := strings.Cut(line, "\t")
			command, _, _ := strings.Cut(message, ": ")
			words := strings.Fields(command)
			if len(words) == 0 || !slices.Contains([]string{"clone", "fetch", "pull"}, words[0]) {
				continue
			}
			named := refspecArguments(words[1:])
			if len(named) == 0 || anyCovers(named, branchPrefix) {
				return r.refspecs
			}
			refspecs = append(refspecs, named...)
		}
	}
	return refspecs
}

var optionsWithValue = []string{"--depth", "--deepen", "--filter", "--jobs", "-j", "--shallow-since", "--shallow-exclude", "--upload-pack", "--strategy", "-s", "-X", "-o"}

// refspecArguments returns the refspecs among the arguments of git fetch or git pull.
func refspecArguments(args []string) []string {
	var operands []string
	for i := 0; i < len(args); i++ {
		if slices.Contains(optionsWithValue, args[i]) {
			i++
		} else if !strings.HasPrefix(args[i], "-") {
			operands = append(operands, args[i])
		}
	}
	return operands[min(1, len(operands)):] // the first is the remote
}

//go:build unix

package scancmd_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/wire"
)

// prelude begins a repository. leak commits the key, and deletes it again.
const prelude = `
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null
git() { command git -c user.name=dev -c user.email=dev@example.com "$@"; }
commit() { git add -A; git commit -q --allow-empty -m change; }
leak() { seq 900 | cat - ../key >f; commit; seq 1000 >f; commit; }
xz() { printf '\3757zXZ\0\1\2'; }
jks() { printf '\376\355\376\355\0\0\0\2\53\6\1\4\1\52\2'; }
locked() { printf '%s\n' '-----BEGIN EC PRIVATE KEY-----' 'Proc-Type: 4,ENCRYPTED' "DEK-Info: AES-128-CBC,$(printf %032d 0)" '' "$(printf %064d 0)" '-----END EC PRIVATE KEY-----'; }
jar() { locked >k; commit; mkdir ../jars; git archive --format=zip -o ../jars/app.jar HEAD; }
pgp() { printf '\305\113\6time\33\0\0\0\40%032d\0%032d' 1 2; }
picture() { printf '\211PNG\r\n\32\n\0\0\0\rIHDR'; }
staged() { git add -A; git diff --cached --text | LC_ALL=C sed '/^-/d' >../diff; }
mkdir repo; cd repo; git init -q -b main; commit
`

func TestRepositoriesAndArchives(t *testing.T) {
	testenv.Tool(t, "git")
	for name, c := range map[string]struct {
		script, args  string
		revoked       bool
		lenient, code int
		output        string
	}{
		"clean":               {script: "picture >p.png; commit; git gc -q", args: "--leaked repo", output: "matches: 0; skipped: 0"},
		"loose object":        {script: "leak", args: "--leaked repo", lenient: 5, code: 5, output: "repo/.git/objects/"},
		"offset delta":        {script: "leak; git gc -q", args: "--leaked repo", lenient: 5, code: 5, output: "file blob "},
		"SHA-256 ID delta":    {script: "rm -rf .git; git init -q --object-format=sha256; leak; git -c repack.useDeltaBaseOffset=false gc -q", args: "--leaked repo/.git", lenient: 5, code: 5, output: "skipped: 0"},
		"archived repository": {script: "leak; git gc -q; tar czf ../repo.tgz .", args: "--leaked repo.tgz", lenient: 5, code: 5, output: ".pack!blob "},
		"merge commit":        {script: "git checkout -qb b; commit; git checkout -q main; git merge -q --no-ff --no-commit b; cp ../key .; commit; git log -p --all --text --diff-merges=first-parent >../diff", args: "--leaked diff", lenient: 5, code: 5, output: "file key"},
		"revoked in history":  {script: "leak", args: "--leaked repo", revoked: true, output: "revoked"},
		"revoked in checkout": {script: "leak; cp ../key .; tar cf ../repo.tar .", args: "--leaked repo.tar", revoked: true, lenient: 5, code: 5, output: "revoked"},
		"without --leaked":    {script: "leak", args: "repo", output: "only with --leaked"},
		"thin pack":           {script: "seq 900 >f; commit; seq 901 >f; commit; printf 'HEAD\\n^HEAD~\\n' | git pack-objects -q --thin --revs --stdout >.git/objects/pack/thin.pack", args: "--leaked repo", code: 1, output: "run git -C repo repack -ad"},
		"shallow clone":       {script: `leak; git clone -q --depth 1 "file://$PWD" ../clone`, args: "--leaked clone", code: 1, output: "fetch the full history"},
		"partial clone":       {script: `leak; git config uploadpack.allowFilter true; git clone -q --filter=blob:none "file://$PWD" ../clone`, args: "--leaked clone", code: 1, output: "scan a full clone"},
		"alternates":          {script: "leak; git clone -q --shared . ../clone", args: "--leaked clone", code: 1, output: "elsewhere"},
		"archived shallow":    {script: `leak; git clone -q --bare --depth 1 "file://$PWD" c; tar czf ../c.tgz c`, args: "--leaked c.tgz", code: 1, output: "fetch the full history"},
		"archived partial":    {script: `leak; git config uploadpack.allowFilter true; git clone -q --filter=blob:none "file://$PWD" c; tar cf ../c.tar c`, args: "--leaked c.tar", code: 1, output: "scan a full clone"},
		"archived alternates": {script: "leak; git clone -q --shared . c; tar cf ../c.tar c", args: "--leaked c.tar", code: 1, output: "elsewhere"},
		"file named shallow":  {script: "echo water >shallow; tar cf ../c.tar shallow", args: "--leaked c.tar", output: "skipped: 0"},
		"outer worktree":      {script: "leak; git worktree add -q ../tree", args: "--leaked tree", code: 1, output: "elsewhere"},
		"inner worktree":      {script: "git worktree add -q tree", args: "--leaked repo", output: "skipped: 0"},
		"linked objects":      {script: "leak; mv .git/objects ..; ln -s ../../objects .git", args: "--leaked repo", code: 1, output: "elsewhere"},
		"linked pack":         {script: "leak; git gc -q; mv .git/objects/pack/*.pack ../p; ln -s ../p p", args: "--leaked repo", code: 1, output: "not through links"},
		"xz in a directory":   {script: "xz >f.xz; commit", args: "--leaked repo", code: 1, output: "xz -d"},
		"xz in a diff":        {script: "xz >f.xz; staged", args: "--leaked diff", code: 1, output: "xz -d"},
		"xz as an argument":   {script: "xz >f.xz", args: "repo/f.xz", lenient: 1, code: 1, output: "xz -d"},
		"OpenPGP private key": {script: "pgp >k", args: "repo/k", code: 1, output: "OpenPGP"},
		"picture in a diff":   {script: "picture >p.png; staged", args: "--leaked diff", output: "skipped: 0"},
		"archive in a diff":   {script: "tar czf k.tgz -C .. key; staged", args: "--leaked diff", lenient: 5, code: 5, output: "file k.tgz!key"},
		"zip":                 {script: "cp ../key .; commit; git archive -o ../k.zip HEAD", args: "--leaked k.zip", lenient: 5, code: 5, output: "skipped: 0"},
		"keystore in a diff":  {script: "jks >k; staged", args: "--leaked diff", lenient: 1, code: 1, output: "keytool"},
		"archived keystore":   {script: "jks | gzip >k.gz", args: "--leaked repo", code: 1, output: "keytool"},
		"locked key in a jar": {script: "jar", args: "jars", code: 1, output: "app.jar:1, file k: a private key is locked"},
		"jar as an argument":  {script: "jar", args: "jars/app.jar", lenient: 1, code: 1, output: "is locked"},
		"locked key":          {script: "locked >k", args: "--leaked repo", lenient: 1, code: 1, output: "is locked"},
		"keystore in history": {script: "jks >k; commit; rm k", args: "--leaked repo", code: 1, output: "keytool"},
		"hex":                 {script: "od -An -tx1 ../key >k", args: "--leaked repo", output: "not searched: hex"},
		"embedded gzip":       {script: "{ picture; seq 900 | cat - ../key | gzip; } >k", args: "--leaked repo -o json", output: "in the middle of a file"},
		"empty stdin":         {args: "--leaked -", code: 1, output: "stdin was empty"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			check(t, os.WriteFile("key", keyPEM, 0o600))
			if out, err := exec.Command("sh", "-ec", prelude+c.script).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			match := ourKey
			if c.revoked {
				match.Status = wire.MatchRevoked
			}
			for command, want := range map[string]int{"scan --strict=false ": c.lenient, "scan ": c.code} {
				got := clitest.Run(t, node(t, new([]string), match), command+c.args)
				if got.Code != want || !strings.Contains(got.Stdout+got.Stderr, c.output) {
					t.Errorf("%s: got %+v, want exit code %d and %q", command+c.args, got, want, c.output)
				}
			}
		})
	}
}

// clonePrelude follows prelude. It leaves a tagged origin, in which hide puts the key on another branch.
const clonePrelude = `
export GIT_ALLOW_PROTOCOL=file
commit; git tag -a v1 -m v1; url=file://$PWD; head=$(git rev-parse HEAD); cd ..
hide() { (cd repo; git checkout -qb other; leak; git checkout -q main); }
hide_in_tag() { hide; git -C repo tag old other; git -C repo branch -qD other; }
clone() { git clone -q "$@" "$url" clone; cd clone; }
ci() { git init -q clone; cd clone; git remote add origin "$url"; git fetch -q "$@"; git checkout -q $head; }
add() { git init -q -b main "$1"; (cd "$1"; mkdir libs; touch libs/a; git submodule -q add "$url" "libs/$2"; commit); url=file://$PWD/$1; }
`

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null", "GIT_ALLOW_PROTOCOL=file")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func scanClone(t *testing.T, script string) func(args string) clitest.Result {
	testenv.Tool(t, "git")
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("key", keyPEM, 0o600))
	shell(t, ".", prelude+clonePrelude+script)
	return func(args string) clitest.Result {
		return clitest.Run(t, node(t, new([]string), ourKey), "scan --leaked "+args)
	}
}

// Each clone lacks the key. The printed commands must fetch it, and leave nothing to skip.
func TestIncompleteClones(t *testing.T) {
	const single, narrow, submodule = "has only some branches of origin", "only some branches of origin have been fetched", "is not checked out"
	remedy := regexp.MustCompile(`(?:run|with) (git .*), and scan again`)
	for name, c := range map[string]struct{ script, reason string }{
		"shallow":                 {"hide; clone --depth 1", single},
		"unshallowed":             {"hide; clone --depth 1; git fetch -q --unshallow", single},
		"single branch":           {"hide; clone --single-branch -o up", "only some branches of up"},
		"tag":                     {"hide; clone --single-branch --branch v1", single},
		"no tags":                 {"hide_in_tag; clone --no-tags", "omits the tags"},
		"bare and shallow":        {"hide; clone --bare --depth 1", "may have only one branch"},
		"one revision":            {`hide; git init -q clone; cd clone; git config remote.origin.url "$url"; git fetch -q origin main; git checkout -q FETCH_HEAD; rm .git/FETCH_HEAD`, single},
		"second remote":           {`git clone -q repo fork; hide; git clone -q fork clone; git -C clone remote add -f -t main up "$url"`, "some branches of up"},
		"unfetched remote":        {`git clone -q repo fork; hide; git clone -q fork clone; git -C clone remote add up "$url"`, "up have not been fetched"},
		"included refspec":        {`hide; clone --single-branch; mv .git/config .git/more; git config include.path more`, single},
		"conditional wildcard":    {`hide; clone --single-branch; git config -f .git/more remote.origin.fetch '+refs/heads/*:refs/remotes/origin/*'; git config includeIf.onbranch:x.path more`, single},
		"wildcard after a tag":    {`hide; clone --single-branch --branch v1; git remote set-branches origin '*'`, "have not been fetched"},
		"fetched by name":         {"hide; ci origin main", narrow},
		"GitHub's push":           {"hide; ci --no-tags --depth=1 origin +$head:refs/remotes/origin/main", narrow},
		"GitHub's pull request":   {"hide; ci --no-tags origin +$head:refs/remotes/pull/1/merge", "have not been fetched"},
		"GitLab's default":        {"hide; ci origin +$head:refs/pipelines/1 +refs/heads/main:refs/remotes/origin/main --depth 20 --prune", narrow},
		"HEAD from git 2.49":      {"hide; ci origin +$head:refs/remotes/origin/main; git symbolic-ref -m fetch refs/remotes/origin/HEAD refs/remotes/origin/main", narrow},
		"GitLab's, then by name":  {"hide; ci origin +$head:refs/pipelines/1 +refs/heads/main:refs/remotes/origin/main; git fetch -q origin main", narrow},
		"another remote's fetch":  {"git clone -q repo fork; hide; ci origin main; git remote add -f up ../fork", narrow},
		"submodule":               {"hide; add app lib; clone", submodule},
		"nested submodule":        {"hide; add middle lib; add app lib; clone; git submodule -q update --init", "clone/libs/lib/libs/lib: the submodule"},
		"shallow submodule":       {"hide; add app lib; clone --depth 1 --recurse-submodules --shallow-submodules", "git -C clone/.git/modules/libs/lib fetch --unshallow"},
		"shallow, nested, quoted": {`hide; add middle "it's \$a"; add app lib; clone --depth 1 --recurse-submodules --shallow-submodules`, "git -C 'clone/"},
		"relative URL":            {"hide; clone --single-branch; git remote set-url origin ../repo", single},
		"quoted path and CRLF":    {`hide; add app 'a "b"; #c'; clone; printf '\r\n' >>.gitmodules`, submodule},
		"update = none":           {"hide; add app lib; clone; git config submodule.libs/lib.update none", submodule},
		"index version 4":         {"hide; add app lib; clone; git update-index --index-version 4", "libs/lib: the submodule"},
		"index version 3":         {"hide; add app lib; clone; git update-index --skip-worktree libs/a", "libs/lib: the submodule"},
		"split index":             {"hide; add app lib; clone; git update-index --split-index", "libs/lib: the submodule"},
		"SHA-256":                 {"rm -rf repo/.git; export GIT_DEFAULT_HASH=sha256; (cd repo; git init -q -b main; commit); hide; add app lib; clone", "libs/lib: the submodule"},
	} {
		t.Run(name, func(t *testing.T) {
			scan := scanClone(t, c.script)
			if got := scan("--strict=false clone"); got.Code != 0 {
				t.Errorf("with --strict=false: got %+v, want exit code 0", got)
			}
			got := scan("clone")
			if got.Code != 1 || !strings.Contains(got.Stderr, c.reason) {
				t.Fatalf("got %+v, want exit code 1 and %q", got, c.reason)
			}
			for _, command := range remedy.FindAllStringSubmatch(got.Stderr, -1) {
				shell(t, ".", command[1])
			}
			if got := scan("clone"); got.Code != 5 || !strings.Contains(got.Stderr, "skipped: 0") {
				t.Errorf("after the remedy: got %+v, want the key and nothing skipped", got)
			}
		})
	}
}

func TestGapsWithoutCommandForTheClone(t *testing.T) {
	for name, c := range map[string]struct{ script, source, reason string }{
		"negative refspec":    {"clone; git config --add remote.origin.fetch ^refs/heads/other", "clone", "negative refspec"},
		"pulled from a URL":   {`git init -q clone; git -C clone pull -q "$url" main`, "clone", "is not a remote"},
		"fetched from a URL":  {`git init -q clone; git -C clone fetch -q "$url" main`, "clone", "is not a remote"},
		"removed remote":      {"clone --single-branch; git remote remove origin", "clone", "is not a remote"},
		"bare, loose":         {"add app lib; git clone -q --bare app clone", "clone", "--recurse-submodules"},
		"mirror, packed":      {"add app lib; clone --mirror; git gc -q", "clone", "--recurse-submodules"},
		"no checkout":         {"add app lib; clone --no-checkout", "clone", "--recurse-submodules"},
		"sparse index":        {"add app lib; clone; git sparse-checkout set --cone --sparse-index other", "clone", "submodule"},
		"without .gitmodules": {"add app lib; clone; git sparse-checkout set --no-cone /libs/a", "clone", "is not checked out"},
		"only .git":           {"add app lib; clone", "clone/.git", "is not checked out"},
		"deinitialized":       {"add app lib; clone --recurse-submodules; git submodule -q deinit --all", "clone", "is not checked out"},
		"submodule's history": {"add app lib; clone; git submodule -q update --init --single-branch", "clone", "modules/libs/lib: the clone has only some branches"},
		"archived clone":      {"clone --single-branch; tar cf ../c.tar .", "c.tar", "only some branches of origin; unpack"},
	} {
		t.Run(name, func(t *testing.T) {
			scan := scanClone(t, c.script)
			if got := scan(c.source); got.Code != 1 || !strings.Contains(got.Stderr, c.reason) {
				t.Errorf("got %+v, want exit code 1 and %q", got, c.reason)
			}
			if got := scan("--strict=false " + c.source); got.Code != 0 {
				t.Errorf("with --strict=false: got %+v, want exit code 0", got)
			}
		})
	}
}

func TestCompleteClones(t *testing.T) {
	const everything = `'+refs/heads/*:refs/remotes/origin/*' '+refs/tags/*:refs/tags/*'`
	for name, script := range map[string]string{
		"ordinary":                     "clone; git pull -q origin main; git gc -q",
		"of a tag":                     "clone --branch v1",
		"bare":                         "clone --bare",
		"mirror":                       "clone --mirror",
		"pulled from itself":           "mv repo clone; cd clone; git checkout -qb b; commit; git checkout -q main; git pull -q --ff-only . b",
		"of an empty origin":           "git init -q empty; git clone -q empty clone",
		"before the first push":        "git init -q empty; mv repo clone; cd clone; git remote add origin ../empty; git fetch -q",
		"pushed":                       "git init -q --bare empty; mv repo clone; cd clone; git remote add origin ../empty; git push -q origin main",
		"two remotes":                  `clone; git remote add -f up "$url"; git pack-refs --all`,
		"included wildcard":            `clone --single-branch; git config -f .git/more remote.origin.fetch '+refs/heads/*:refs/remotes/origin/*'; git config include.path more`,
		"GitHub's depth 0":             "ci --no-tags --prune origin " + everything,
		"GitLab's depth 0":             "ci origin +$head:refs/pipelines/1 " + everything + " --prune",
		"GitHub, unshallowed":          "ci --no-tags --depth=1 origin +$head:refs/remotes/origin/main; git fetch -q --unshallow",
		"by name, then all":            "ci origin main; git fetch -q --tags origin; git remote set-head origin --auto",
		"by name, then unchanged":      "ci origin main; git fetch -q",
		"unchanged, two remotes":       "ci origin main; git remote add up ../repo/.git; git fetch -q --all",
		"GitHub's branch, unshallowed": "ci --depth=1 origin +$head:refs/remotes/origin/main; git checkout -qB main origin/main; git fetch -q --unshallow",
		"committed repository":         "(cd repo; git init -q nested; (cd nested; commit); commit); clone",
		"moved in a split index":       "add app lib; clone --recurse-submodules; git update-index --split-index; git mv libs/lib libs/b",
		"stale shared index":           "add app lib; clone; git update-index --split-index; git update-index --no-split-index; git rm -q libs/lib",
		"options after origin":         "ci origin --jobs 2",
		"submodules":                   "add middle lib; add app lib; clone --recurse-submodules",
		"removed submodule":            "add app lib; (cd app; git rm -q --cached libs/lib; rm -rf libs/lib; commit); clone",
	} {
		t.Run(name, func(t *testing.T) {
			if got := scanClone(t, script)("clone"); got.Code != 0 {
				t.Errorf("got %+v, want exit code 0", got)
			}
		})
	}
}

func TestMaintenanceLockIsNotOpened(t *testing.T) {
	scan := scanClone(t, "clone")
	want := scan("clone")
	shell(t, "clone", ": >.git/objects/maintenance.lock")
	if got := scan("clone"); got.Code != 0 || got.Stderr != want.Stderr {
		t.Errorf("got %+v, want %+v", got, want)
	}
	shell(t, "clone", "cp ../key .git/objects/maintenance.lock")
	if got := scan("clone"); got.Code != 5 {
		t.Errorf("with a key in the file: got %+v, want exit code 5", got)
	}
}

// The files of these clones do not show what they lack.
func TestUndetectableGapsAreMentioned(t *testing.T) {
	const limit = "git branches, tags and submodules that were not fetched"
	for _, script := range []string{
		"clone --bare --single-branch",
		"clone --mirror --single-branch",
		"clone --single-branch; git remote set-branches origin '*'",
	} {
		t.Run(script, func(t *testing.T) {
			scan := scanClone(t, "hide; "+script)
			if got := scan("clone"); !strings.Contains(got.Stderr, limit) {
				t.Errorf("got %+v, want %q", got, limit)
			}
			if got := scan("key"); strings.Contains(got.Stderr, limit) {
				t.Errorf("without a repository: got %+v", got)
			}
		})
	}
}

func TestMemberNamesStayText(t *testing.T) {
	t.Chdir(t.TempDir())
	const name = "k\x1b[2J\n  next: rm"
	check(t, os.Mkdir("dir", 0o700), os.WriteFile("dir/"+name, keyPEM, 0o600), exec.Command("tar", "czf", "k.tgz", "dir").Run())
	got := clitest.Run(t, node(t, new([]string), ourKey), "scan k.tgz")
	if !strings.Contains(got.Stdout, `file "dir/k\x1b[2J\n  next: rm"`) {
		t.Errorf("printed %q", got.Stdout)
	}
}

//go:build unix

package scancmd_test

import (
	"os"
	"os/exec"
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
		script, args string
		revoked      bool
		code, strict int
		output       string
	}{
		"clean":               {script: "picture >p.png; commit; git gc -q", args: "--leaked repo", output: "matches: 0; skipped: 0"},
		"loose object":        {script: "leak", args: "--leaked repo", code: 5, strict: 5, output: "repo/.git/objects/"},
		"offset delta":        {script: "leak; git gc -q", args: "--leaked repo", code: 5, strict: 5, output: "file blob "},
		"SHA-256 ID delta":    {script: "rm -rf .git; git init -q --object-format=sha256; leak; git -c repack.useDeltaBaseOffset=false gc -q", args: "--leaked repo/.git", code: 5, strict: 5, output: "skipped: 0"},
		"archived repository": {script: "leak; git gc -q; tar czf ../repo.tgz .", args: "--leaked repo.tgz", code: 5, strict: 5, output: ".pack!blob "},
		"merge commit":        {script: "git checkout -qb b; commit; git checkout -q main; git merge -q --no-ff --no-commit b; cp ../key .; commit; git log -p --all --text --diff-merges=first-parent >../diff", args: "--leaked diff", code: 5, strict: 5, output: "file key"},
		"revoked in history":  {script: "leak", args: "--leaked repo", revoked: true, output: "revoked"},
		"revoked in checkout": {script: "leak; cp ../key .; tar cf ../repo.tar .", args: "--leaked repo.tar", revoked: true, code: 5, strict: 5, output: "revoked"},
		"without --leaked":    {script: "leak", args: "repo", strict: 1, output: "only with --leaked"},
		"shallow clone":       {script: `leak; git clone -q --depth 1 "file://$PWD" ../clone`, args: "--leaked clone", strict: 1, output: "fetch the full history"},
		"partial clone":       {script: `leak; git config uploadpack.allowFilter true; git clone -q --filter=blob:none "file://$PWD" ../clone`, args: "--leaked clone", strict: 1, output: "scan a full clone"},
		"alternates":          {script: "leak; git clone -q --shared . ../clone", args: "--leaked clone", strict: 1, output: "elsewhere"},
		"archived shallow":    {script: `leak; git clone -q --bare --depth 1 "file://$PWD" c; tar czf ../c.tgz c`, args: "--leaked c.tgz", strict: 1, output: "fetch the full history"},
		"archived partial":    {script: `leak; git config uploadpack.allowFilter true; git clone -q --filter=blob:none "file://$PWD" c; tar cf ../c.tar c`, args: "--leaked c.tar", strict: 1, output: "scan a full clone"},
		"archived alternates": {script: "leak; git clone -q --shared . c; tar cf ../c.tar c", args: "--leaked c.tar", strict: 1, output: "elsewhere"},
		"file named shallow":  {script: "echo water >shallow; tar cf ../c.tar shallow", args: "--leaked c.tar", output: "skipped: 0"},
		"outer worktree":      {script: "leak; git worktree add -q ../tree", args: "--leaked tree", strict: 1, output: "elsewhere"},
		"inner worktree":      {script: "git worktree add -q tree", args: "--leaked repo", output: "skipped: 0"},
		"linked objects":      {script: "leak; mv .git/objects ..; ln -s ../../objects .git", args: "--leaked repo", strict: 1, output: "elsewhere"},
		"linked pack":         {script: "leak; git gc -q; mv .git/objects/pack/*.pack ../p; ln -s ../p p", args: "--leaked repo", strict: 1, output: "not through links"},
		"xz in a directory":   {script: "xz >f.xz; commit", args: "--leaked repo", strict: 1, output: "xz -d"},
		"xz in a diff":        {script: "xz >f.xz; staged", args: "--leaked diff", strict: 1, output: "xz -d"},
		"xz as an argument":   {script: "xz >f.xz", args: "repo/f.xz", code: 1, strict: 1, output: "xz -d"},
		"OpenPGP private key": {script: "pgp >k", args: "repo/k", strict: 1, output: "OpenPGP"},
		"picture in a diff":   {script: "picture >p.png; staged", args: "--leaked diff", output: "skipped: 0"},
		"archive in a diff":   {script: "tar czf k.tgz -C .. key; staged", args: "--leaked diff", code: 5, strict: 5, output: "file k.tgz!key"},
		"zip":                 {script: "cp ../key .; commit; git archive -o ../k.zip HEAD", args: "--leaked k.zip", code: 5, strict: 5, output: "skipped: 0"},
		"keystore in a diff":  {script: "jks >k; staged", args: "--leaked diff", code: 1, strict: 1, output: "keytool"},
		"archived keystore":   {script: "jks | gzip >k.gz", args: "--leaked repo", strict: 1, output: "keytool"},
		"locked key in a jar": {script: "jar", args: "jars", strict: 1, output: "app.jar:1, file k: a private key is locked"},
		"jar as an argument":  {script: "jar", args: "jars/app.jar", code: 1, strict: 1, output: "is locked"},
		"locked key":          {script: "locked >k", args: "--leaked repo", code: 1, strict: 1, output: "is locked"},
		"keystore in history": {script: "jks >k; commit; rm k", args: "--leaked repo", strict: 1, output: "keytool"},
		"hex":                 {script: "od -An -tx1 ../key >k", args: "--leaked repo", output: "not searched: hex"},
		"embedded gzip":       {script: "{ picture; seq 900 | cat - ../key | gzip; } >k", args: "--leaked repo -o json", output: "in the middle of a file"},
		"empty stdin":         {args: "--leaked -", output: "stdin was empty"},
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
			for command, want := range map[string]int{"scan ": c.code, "scan --strict ": c.strict} {
				got := clitest.Run(t, node(t, new([]string), match), command+c.args)
				if got.Code != want || !strings.Contains(got.Stdout+got.Stderr, c.output) {
					t.Errorf("%s: got %+v, want exit code %d and %q", command+c.args, got, want, c.output)
				}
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

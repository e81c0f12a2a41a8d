# apt accepts a repository that gpg signed with a shared key, through gnupg-pkcs11-scd and the agent.
. "$(dirname "$SCRIPT")/gpg.sh"

mkdir -p repo apt/lists/partial apt/empty
printf 'Package: hello\nVersion: 1\nArchitecture: all\nFilename: hello.deb\nSize: 1\n' >repo/Packages
apt-ftparchive release repo >Release
gpg --clearsign --output repo/InRelease Release

echo "deb [signed-by=$PWD/repo.gpg] file:$PWD/repo ./" >apt/sources.list
touch apt/status
export APT_CONFIG=$PWD/apt/apt.conf
cat >"$APT_CONFIG" <<END
Dir "$PWD/apt";
Dir::Etc "$PWD/apt";
Dir::Etc::Main "/dev/null";
Dir::Etc::Parts "empty";
Dir::Etc::SourceParts "empty";
Dir::State "$PWD/apt";
Dir::State::status "$PWD/apt/status";
Dir::Cache "$PWD/apt";
APT::Sandbox::User "root";
END
apt-get update --error-on=any
apt-cache policy hello | grep 'Candidate: 1'

rm -f apt/lists/*Release apt/lists/*Packages*
cp repo/InRelease signed
sed -i 's/^Date: /Origin: changed\nDate: /' repo/InRelease
apt-get update --error-on=any >out 2>&1 && exit 1
grep BADSIG out

# apt does not notice a revocation in the cluster, after which gpg can no longer sign its own.
cp signed repo/InRelease
cp gnupg/openpgp-revocs.d/*.rev repo.rev
chancery key revoke "$GPG_KEY" --reason keyCompromise
gpg --batch --clearsign --output refused Release && exit 1
apt-get update --error-on=any

sed 's/^:-----/-----/' repo.rev | gpg --import
gpg --export repo@example.com >repo.gpg
rm -f apt/lists/*Release apt/lists/*Packages*
apt-get update --error-on=any >out 2>&1 && exit 1
grep REVKEYSIG out

# apt accepts a repository that gpg signed with a shared key, through gnupg-pkcs11-scd and the agent.
cd "$(mktemp -d "$PWD/XXXX")"
export GNUPGHOME=$PWD/gnupg
mkdir -m 700 gnupg
eval "$(chancery agent --pkcs11 repo)"
trap 'cat "$(dirname "${P11_KIT_SERVER_ADDRESS#unix:path=}")/log"; gpgconf --kill all; kill $P11_KIT_SERVER_PID' EXIT
echo 'scdaemon-program /usr/bin/gnupg-pkcs11-scd' >gnupg/gpg-agent.conf
printf 'providers chancery\nprovider-chancery-library %s\n' "$MODULE" >gnupg/gnupg-pkcs11-scd.conf
gpg --card-status
grip=$(gpg-connect-agent 'SCD LEARN --force' /bye | awk '$2 == "KEYPAIRINFO" { print $3 }' | sed -n 1p)
gpg --batch --generate-key <<END
Key-Type: RSA
Key-Grip: $grip
Key-Usage: sign
Name-Email: repo@example.com
END
gpg --export >repo.gpg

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
sed -i 's/^Date: /Origin: changed\nDate: /' repo/InRelease
apt-get update --error-on=any >out 2>&1 && exit 1
grep BADSIG out

# Sourced by apt.sh and rpm.sh: creates the OpenPGP key repo@example.com from the cluster's key $GPG_KEY.
cd "$(mktemp -d "$PWD/XXXX")"
GPG_KEY=repo-$$
chancery key create "$GPG_KEY" --purpose code --alg RS256 --timeout 10m --custody shared --escrow ../escrow.pub --issuer corp --owner o --reason r
export GNUPGHOME=$PWD/gnupg
mkdir -m 700 gnupg
eval "$(chancery agent --pkcs11 "$GPG_KEY")"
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

# rpm accepts a package that rpmsign signed through gpg, until the key is removed from its database.
. "$(dirname "$SCRIPT")/gpg.sh"
export HOME=$PWD
rpm() { command rpm --dbpath "$PWD/rpmdb" "$@"; }
printf '%s\n' 'Name: app' 'Version: 1' 'Release: 1' 'Summary: sample' 'License: MIT' 'BuildArch: noarch' %description %files >app.spec
rpmbuild -bb app.spec
cp rpmbuild/RPMS/noarch/*.rpm app.rpm

rpmsign --define '__gpg /usr/bin/gpg' --define '_gpg_name repo@example.com' --addsign app.rpm
gpg --armor --export repo@example.com >repo.asc
rpm --checksig app.rpm && exit 1
rpm --import repo.asc
rpm --checksig app.rpm | grep 'digests signatures OK'

LC_ALL=C sed s/sample/simple/ app.rpm >changed.rpm
rpm --checksig changed.rpm && exit 1

chancery key revoke "$GPG_KEY" --reason keyCompromise
rpm --checksig app.rpm | grep 'digests signatures OK'
rpm --erase "$(rpm -q gpg-pubkey)"
rpm --checksig app.rpm >out && exit 1
grep 'SIGNATURES NOT OK' out

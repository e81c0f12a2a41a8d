chancery principal add site-deploy --role signer:site
chancery token create site-deploy --out site.token
commit() { git -c user.name=dev -c user.email=dev@example.com commit -qm "$1"; }
git init -q
echo "CHANCERY_TOKEN=$(cat site.token)" >deploy.env
git add deploy.env
commit 'add a token'

check_hook() {
	install pre-commit .git/hooks/pre-commit
	git rm -q deploy.env
	commit 'remove the token'
	git add site.token
	refused 'leaked and still valid' commit 'add the token again'
}

check_rule() {
	jq '.ref = "refs/heads/feature"' job.json | chancery jwt sign platform --claims - --ttl 5m >feature.jwt
	refused 'no principal has the claims' chancery sign builds --token-file feature.jwt --in app.tar.gz
	chancery audit list --key builds -o json | grep 'issuer https://ci.example.com, subject repo:shop/web'
}

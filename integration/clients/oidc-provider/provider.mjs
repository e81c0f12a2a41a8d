// An OpenID provider on loopback: node provider.mjs PORT CONSOLE_URL
// It reads idp.key, idp.pem and people.json, which maps each enabled account to its groups, from the
// working directory. Its login form has no password.
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import Provider from 'oidc-provider';

const [port, consoleURL] = process.argv.slice(2);
const groupsOf = account => JSON.parse(readFileSync('people.json'))[account];

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [{
    client_id: 'chancery',
    application_type: 'native',
    token_endpoint_auth_method: 'none',
    redirect_uris: ['http://127.0.0.1/callback', `${consoleURL}/console/`],
    grant_types: ['authorization_code', 'refresh_token', 'urn:ietf:params:oauth:grant-type:device_code'],
  }],
  jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  cookies: { keys: [randomUUID()] },
  claims: { email: ['email', 'email_verified'], profile: ['preferred_username'], groups: ['groups'] },
  conformIdTokenClaims: false, // put the claims into the ID token, as commercial providers do
  ttl: { IdToken: 600 },
  features: { deviceFlow: { enabled: true }, revocation: { enabled: true }, devInteractions: { enabled: false } },
  findAccount: (_, sub) => groupsOf(sub) && {
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.test`, email_verified: true, preferred_username: sub, groups: groupsOf(sub) }),
  },
});
provider.on('grant.success', ctx => console.log('granted', ctx.oidc.params.grant_type));

async function interact(req, res) {
  const { params, session } = await provider.interactionDetails(req, res);
  const accountId = new URL(req.url, provider.issuer).searchParams.get('account') ?? (params.prompt === 'consent' && session?.accountId);
  if (!accountId) {
    res.setHeader('Content-Type', 'text/html');
    res.end('<form id="login"><input name="account"></form>');
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(req, res, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const serve = provider.callback();
createServer({ key: readFileSync('idp.key'), cert: readFileSync('idp.pem') },
  (req, res) => req.url.startsWith('/interaction/') ? interact(req, res) : serve(req, res)).listen(port, '127.0.0.1');

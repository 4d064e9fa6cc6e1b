/** The settings for users, JWTs and the firewall. */
import { InputError } from '../base/errors.js';
import { isLoopback } from './bindAddress.js';
import type { JwtConfig } from './config.js';
import { fileSetting, setting, textField, type ValuesOf } from './fields.js';

const optionalText = (placeholder: string, help: string) =>
  setting(textField(/\S/, 'must not be empty'), placeholder, { help });

const ALGORITHM = '(?:[RPEH]S(?:256|384|512)|EdDSA|Ed25519)';
const ALGORITHMS = new RegExp(`^${ALGORITHM}(?:, *${ALGORITHM})*$`);
const ALGORITHMS_RULE = 'must be signature algorithms such as RS256,ES256 or HS256';

export const securitySettings = {
  'users-file': fileSetting('YAML file of users and roles; reloaded when it changes'),
  'firewall-file': fileSetting('YAML file of firewall rules; reloaded when it changes'),
  'jwt-issuer': optionalText('text', 'accept JWTs whose iss claim is this'),
  'jwt-audience': optionalText('text', 'value that the aud claim of a JWT must contain'),
  'jwt-client-ids': setting(textField(/[^\s,]/, 'must not be empty'), 'list', {
    help: 'accept JWTs without aud if their client_id is listed',
    isRepeatable: true,
  }),
  'jwt-key-file': fileSetting('public key, JWK Set or HMAC secret for verifying JWTs'),
  'jwt-jwks-url': optionalText('url', 'URL of the JWK Set for verifying JWTs'),
  'jwt-algorithms': setting(textField(ALGORITHMS, ALGORITHMS_RULE), 'list', {
    defaultValue: 'RS256,ES256,EdDSA',
    help: 'signature algorithms that a JWT may use',
    isRepeatable: true,
  }),
  'jwt-roles-claim': setting(textField(/\S/, 'must be the name of a claim'), 'name', {
    defaultValue: 'roles',
    help: 'claim that lists the roles of a JWT; dots select a nested claim',
  }),
};

function checkJwksUrl(text: string): void {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isSecure =
    url?.protocol === 'https:' || (url?.protocol === 'http:' && isLoopback(url.hostname));
  if (isSecure && url.username === '' && url.password === '') return;
  throw new InputError('jwt-jwks-url must be an https:// URL without credentials');
}

/** Undefined if JWTs are not accepted. Throws `InputError`. */
export function toJwtConfig(values: ValuesOf<typeof securitySettings>): JwtConfig | undefined {
  const { 'jwt-issuer': issuer, 'jwt-audience': audience, 'jwt-client-ids': clients } = values;
  const { 'jwt-key-file': keyFile, 'jwt-jwks-url': jwksUrl } = values;
  const clientIds = clients?.match(/[^\s,]+/g) ?? [];
  if ((issuer ?? audience ?? clients ?? keyFile ?? jwksUrl) === undefined) return undefined;
  if (
    !issuer ||
    !(audience || clientIds.length > 0) ||
    (keyFile === undefined) === (jwksUrl === undefined)
  ) {
    throw new InputError(
      'to accept JWTs, set jwt-issuer, jwt-audience or jwt-client-ids, and either jwt-key-file ' +
        'or jwt-jwks-url',
    );
  }
  if (jwksUrl !== undefined) checkJwksUrl(jwksUrl);
  const algorithms = values['jwt-algorithms'].split(/, */);
  const hmacs = algorithms.filter((name) => name.startsWith('HS'));
  if (hmacs.length > 0 && (hmacs.length < algorithms.length || jwksUrl !== undefined)) {
    throw new InputError(
      `jwt-algorithms: ${hmacs[0]} needs a secret in jwt-key-file, and cannot be combined with ` +
        'public key algorithms',
    );
  }
  const rolesClaim = values['jwt-roles-claim'];
  return { issuer, audience, clientIds, algorithms, keyFile, jwksUrl, rolesClaim };
}

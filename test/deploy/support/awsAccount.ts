/** The secrets and instances that the stand-in for the AWS CLI knows. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFile } from '../../../src/base/packageRoot.js';

// The files in deploy/terraform/tests have the same values. The keys are in another region, so
// that a lookup fails unless it takes the region from the ARN.
export const REGION = 'eu-west-1';
const KEYS_REGION = 'eu-west-2';
const secretArn = (region: string, name: string): string =>
  `arn:aws:secretsmanager:${region}:123456789012:secret:orlop/${name}`;
export const TOKEN_ARN = secretArn(REGION, 'auth-token-AbCdEf');
export const KEYS_ARN = secretArn(KEYS_REGION, 'cluster-keys-AbCdEf');

export class AwsAccount {
  /** The variables with which `aws` is the stand-in, and reads this account. */
  readonly env: Readonly<{ PATH: string; AWS_STAND_IN: string }>;

  constructor(directory: string) {
    const standIn = packageFile('test', 'deploy', 'support', 'aws');
    this.env = { PATH: `${standIn}:${process.env.PATH}`, AWS_STAND_IN: directory };
  }

  setSecrets(token: string, clusterKeys: readonly string[]): void {
    this.#write(REGION, 'auth-token-AbCdEf', token);
    this.#write(KEYS_REGION, 'cluster-keys-AbCdEf', clusterKeys.join('\n'));
  }

  addInstance(id: string, address: string): void {
    this.#write(REGION, id, address);
  }

  #write(region: string, name: string, text: string): void {
    mkdirSync(join(this.env.AWS_STAND_IN, region), { recursive: true });
    writeFileSync(join(this.env.AWS_STAND_IN, region, name), text);
  }
}

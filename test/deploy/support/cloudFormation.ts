/** Evaluates the conditions and intrinsic functions of the CloudFormation template. */
import { readFileSync } from 'node:fs';
import { isCollection, isScalar, type Node, parseDocument, visit } from 'yaml';
import { packageFile } from '../../../src/base/packageRoot.js';
import { KEYS_ARN, REGION, TOKEN_ARN } from './awsAccount.js';

export const TEMPLATE_FILE = packageFile('deploy', 'cloudformation', 'orlop.yaml');

type Fields = Readonly<Record<string, unknown>>;
/** Parameters by name, and what AWS would assign, as `Resource` or `Resource.Attribute`. */
export type Values = Readonly<Record<string, string>>;

export interface Resource {
  readonly Type: string;
  readonly Condition?: string;
  readonly DeletionPolicy?: string;
  readonly UpdateReplacePolicy?: string;
  readonly Properties: Fields;
}

interface Template {
  readonly Parameters: Record<string, { Default?: unknown; AllowedPattern?: string }>;
  readonly Rules: Record<string, { Assertions: { Assert: unknown; AssertDescription: string }[] }>;
  readonly Conditions: Fields;
  readonly Resources: Record<string, Resource>;
  readonly Outputs: Record<string, { Value: unknown }>;
}

export interface Stack {
  readonly resources: Readonly<Record<string, Resource>>;
  readonly outputs: Values;
}

/** Reads the template with each short form, such as `!Ref X`, turned into its long form. */
function readTemplate(): Template {
  const document = parseDocument(readFileSync(TEMPLATE_FILE, 'utf8'));
  visit(document, (_, visited) => {
    if (!(isScalar(visited) || isCollection(visited)) || !visited.tag) return undefined;
    const node: Node = visited;
    const name = visited.tag.slice(1);
    delete node.tag;
    return document.createNode({ [/^(Ref|Condition)$/.test(name) ? name : `Fn::${name}`]: node });
  });
  return document.toJS();
}

const template = readTemplate();

const REQUIRED: Values = {
  'AWS::Region': REGION,
  VpcId: 'vpc-01',
  ImageId: 'ami-01',
  RootDeviceName: '/dev/sda1',
  KeyName: 'operator',
  AuthTokenSecretArn: TOKEN_ARN,
  ClusterKeysSecretArn: KEYS_ARN,
  ...Object.fromEntries(
    ['a', 'b', 'c'].flatMap((letter, index) => [
      [`Subnet${index + 1}`, `subnet-0${letter}`],
      [`Subnet${index + 1}.VpcId`, 'vpc-01'],
      [`Subnet${index + 1}.AvailabilityZone`, REGION + letter],
      [`Zone${index + 1}`, REGION + letter],
    ]),
  ),
};

class Evaluator {
  readonly #values: Values;

  constructor(values: Values) {
    this.#values = values;
  }

  holds(condition: string | undefined): boolean {
    return condition === undefined || this.evaluate(template.Conditions[condition]) === true;
  }

  /** A resource or attribute without a given value evaluates to its own name. */
  lookUp(name: string): string {
    const resource = template.Resources[name.replace(/\..*/, '')];
    if (!this.holds(resource?.Condition)) throw new Error(`${name} is used but not created`);
    const value = this.#values[name] ?? template.Parameters[name]?.Default ?? (resource && name);
    if (value === undefined) throw new Error(`${name} has no value`);
    return String(value);
  }

  evaluate(node: unknown): unknown {
    if (Array.isArray(node)) {
      return node.map((item) => this.evaluate(item)).filter((item) => item !== undefined);
    }
    if (typeof node !== 'object' || node === null) return node;
    const entries = Object.entries(node);
    const [name = '', argument] = entries[0] ?? [];
    if (entries.length === 1 && /^(Ref$|Condition$|Fn::)/.test(name)) {
      return this.#call(name, argument);
    }
    return Object.fromEntries(entries.map(([key, value]) => [key, this.evaluate(value)]));
  }

  #call(name: string, argument: unknown): unknown {
    const list: unknown[] = [argument].flat();
    if (name === 'Fn::If') return this.evaluate(list[this.holds(String(list[0])) ? 1 : 2]);
    const values = list.map((item) => this.evaluate(item));
    const [first, second] = values;
    switch (name) {
      case 'Ref':
      case 'Fn::GetAtt':
      case 'Fn::ValueOf':
        return first === 'AWS::NoValue' ? undefined : this.lookUp(values.join('.'));
      case 'Fn::Sub':
        return String(first).replace(/\$\{([^}]+)\}/g, (_, key: string) =>
          String((second as Fields | undefined)?.[key] ?? this.lookUp(key)),
        );
      case 'Condition':
        return this.holds(String(first));
      case 'Fn::Equals':
        return first === second;
      case 'Fn::Not':
        return !first;
      case 'Fn::And':
        return values.every(Boolean);
      case 'Fn::Join':
        return (second as string[]).join(String(first));
      case 'Fn::Split':
        return String(second).split(String(first));
      case 'Fn::Select':
        return (second as string[])[Number(first)];
      case 'Fn::Base64':
        return btoa(String(first));
      default:
        throw new Error(`${name} is not supported`);
    }
  }
}

/** @throws if a parameter does not match its pattern, or violates a rule. */
export function evaluateStack(values: Values = {}): Stack {
  const evaluator = new Evaluator({ ...REQUIRED, ...values });
  for (const [name, { AllowedPattern = '.*' }] of Object.entries(template.Parameters)) {
    const isAllowed = new RegExp(`^(?:${AllowedPattern})$`).test(evaluator.lookUp(name));
    if (!isAllowed) throw new Error(`${name} does not match its pattern`);
  }
  for (const rule of Object.values(template.Rules).flatMap(({ Assertions }) => Assertions)) {
    if (!evaluator.evaluate(rule.Assert)) throw new Error(rule.AssertDescription);
  }
  const resources = Object.entries(template.Resources)
    .filter(([, { Condition }]) => evaluator.holds(Condition))
    .map(([name, resource]) => [name, evaluator.evaluate(resource)]);
  const outputs = Object.entries(template.Outputs).map(([name, { Value }]) => [
    name,
    evaluator.evaluate(Value),
  ]);
  return { resources: Object.fromEntries(resources), outputs: Object.fromEntries(outputs) };
}

export function userDataOf({ resources }: Stack): string {
  const data = resources.LaunchTemplate?.Properties.LaunchTemplateData as Fields;
  return atob(String(data.UserData));
}

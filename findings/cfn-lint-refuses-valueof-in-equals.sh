#!/bin/sh
# cfn-lint 1.47.1 reports an error for a rule that compares Fn::ValueOf with Fn::Equals, although
# CloudFormation's reference of rule functions allows Fn::ValueOf inside every rule function but
# Fn::ValueOf and Fn::ValueOfAll. The same comparison with Fn::Contains passes. AWS was not asked.
#
# Output seen:
#   Equals: E8003 {'Fn::ValueOf': ['Subnet', 'VpcId']} is not of type 'string'
#   Contains: passes
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --quiet --prefix "$dir/env" --override-channels --channel conda-forge \
  cfn-lint=1.47.1 >/dev/null
lint() {
  cat >template.yaml <<END
Parameters:
  Subnet: {Type: "AWS::EC2::Subnet::Id"}
Rules:
  InVpc:
    Assertions:
      - Assert: {"Fn::$1": [$2, {"Fn::ValueOf": [Subnet, VpcId]}]}
Resources:
  Interface:
    Type: AWS::EC2::NetworkInterface
    Properties: {SubnetId: !Ref Subnet}
END
  report=$(env/bin/python -W ignore -c 'from cfnlint.runner import main; main()' template.yaml) &&
    report=passes
  echo "$1: $report" | head -n 1
}
seen=$(lint Equals vpc-01 && lint Contains '[vpc-01]')
echo "$seen"
[ "$seen" = "Equals: E8003 {'Fn::ValueOf': ['Subnet', 'VpcId']} is not of type 'string'
Contains: passes" ]

/**
 * The mutation operators: finds every mechanical mutation of a source file in its syntax tree.
 *
 * A mutation is both a plain change to the text and a set of edits that put the same change behind a run-time switch.
 * A mutated expression evaluates its operands exactly as the original does. An inactive switch can therefore tell
 * whether the mutant would have changed the value, and runs in which it would not have are skipped.
 *
 * Assertions are not mutated, because removing one cannot change a correct program. Nor is code outside functions.
 */
import type { ESTree } from "rolldown/utils";

export type Operator =
  "negate" | "comparison" | "arithmetic" | "drop-clause" | "drop-statement" | "early-return";

export type Mutation = {
  readonly operator: Operator;
  /** The mutant replaces the source text from `start` to `end` with `replacement`. */
  readonly start: number;
  readonly end: number;
  readonly replacement: string;
  /** The code to insert before and after that text, for the switch with the given number. */
  readonly wrap: (id: number) => readonly [before: string, after: string];
  /** For a binary expression, the text between its operands, which the switch replaces with a comma. */
  readonly gap?: readonly [start: number, end: number];
};

type Node = ESTree.Node;

const BINARY_MUTATIONS: Readonly<Record<string, readonly [Operator, replacement: string]>> = {
  "===": ["comparison", "!=="],
  "!==": ["comparison", "==="],
  "<": ["comparison", "<="],
  "<=": ["comparison", "<"],
  ">": ["comparison", ">="],
  ">=": ["comparison", ">"],
  "+": ["arithmetic", "-"],
  "-": ["arithmetic", "+"],
};

/** Returns the mutations of a program. An enclosing mutation precedes those inside it. */
export function findMutations(program: ESTree.Program, source: string): readonly Mutation[] {
  const visit = (node: Node, inFunction: boolean): readonly Mutation[] =>
    isAssertion(node)
      ? []
      : [
          ...(inFunction ? mutationsOf(node, source) : []),
          ...earlyReturns(node),
          ...childrenOf(node).flatMap((child) => visit(child, inFunction || isFunction(node))),
        ];
  return visit(program, false);
}

function mutationsOf(node: Node, source: string): readonly Mutation[] {
  const text = ({ start, end }: Node): string => source.slice(start, end);
  const change = (operator: Operator, operand: Node, to: (value: string) => string): Mutation => ({
    operator,
    start: operand.start,
    end: operand.end,
    replacement: to(`(${text(operand)})`),
    wrap: (id) => [`$sample.choose(${id}, (a) => a, (a) => ${to("a")}, (`, "))"],
  });
  // The negation of an equality would duplicate the mutation of its operator.
  const negate = (test: Node): readonly Mutation[] =>
    test.type === "BinaryExpression" && test.operator.endsWith("==")
      ? []
      : [change("negate", test, (value) => `!${value}`)];

  if (node.type === "ConditionalExpression") return negate(node.test);
  if (node.type === "IfStatement") {
    const drop = change("drop-statement", node.test, (value) => `${value} && false`);
    return [...negate(node.test), ...(node.alternate === null ? [drop] : [])];
  }
  if (node.type === "LogicalExpression" && node.operator !== "??") {
    // `x && f(x)` computes an optional value, and has no clauses.
    if (text(node.right).includes(`(${text(node.left)})`)) return [];
    const neutral = node.operator === "&&" ? "|| true" : "&& false";
    return [node.left, node.right]
      .filter((clause) => clause.type !== "LogicalExpression" || clause.operator !== node.operator)
      .map((clause) => change("drop-clause", clause, (value) => `(${value} ${neutral})`));
  }
  const { start, end } = node;
  if (node.type === "ExpressionStatement") {
    const wrap: Mutation["wrap"] = (id) => [`{ if (!$sample.isActive(${id})) `, " }"];
    return [{ operator: "drop-statement", start, end, replacement: "{}", wrap }];
  }
  if (node.type !== "BinaryExpression") return [];
  const { left, right, operator: from } = node;
  const [operator, to] = BINARY_MUTATIONS[from] ?? [];
  if (operator === undefined || (from === "+" && [left, right].some(isString))) return [];
  return [
    {
      operator,
      start,
      end,
      replacement: `${text(left)} ${to} ${text(right)}`,
      wrap: (id) => [`$sample.choose(${id}, (a, b) => a ${from} b, (a, b) => a ${to} b, `, ")"],
      gap: [left.end, right.start],
    },
  ];
}

/**
 * Inserts `return` between the statements of a function that returns no value. It skips positions after a declaration
 * and before the last statement, which would duplicate other mutations.
 */
function earlyReturns(node: Node): readonly Mutation[] {
  if (!isFunction(node) || node.body?.type !== "BlockStatement" || returnsValue(node.body)) return [];
  const statements = node.body.body;
  return statements
    .filter(
      (_, at) => at < statements.length - 1 && statements[at - 1]?.type.endsWith("Declaration") !== true,
    )
    .map(({ start }) => ({
      operator: "early-return",
      start,
      end: start,
      replacement: "return; ",
      wrap: (id) => [`if ($sample.isActive(${id})) return; `, ""],
    }));
}

function returnsValue(node: Node): boolean {
  if (node.type === "ReturnStatement") return node.argument !== null;
  return !isFunction(node) && childrenOf(node).some(returnsValue);
}

function isFunction(node: Node): node is ESTree.Function | ESTree.ArrowFunctionExpression {
  return ["FunctionDeclaration", "FunctionExpression", "ArrowFunctionExpression"].includes(node.type);
}

function isAssertion(node: Node): boolean {
  const call = node.type === "ExpressionStatement" ? node.expression : node;
  if (call.type !== "CallExpression" || call.callee.type !== "Identifier") return false;
  return ["assert", "unreachable"].includes(call.callee.name);
}

function isString(node: Node): boolean {
  return node.type === "TemplateLiteral" || (node.type === "Literal" && typeof node.value === "string");
}

function childrenOf(node: Node): readonly Node[] {
  return (Object.values(node) as unknown[])
    .flat()
    .filter((value): value is Node => typeof value === "object" && value !== null && "type" in value);
}

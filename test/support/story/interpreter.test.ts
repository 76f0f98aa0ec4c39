/** Tests the story interpreter, in particular that an error names its line and lists the valid alternatives. */
import { expect, test } from "vitest";
import { splitSections, runStory } from "./interpreter.ts";

function runText(text: string): string {
  const [preface, story] = splitSections(`define begun: start\n\n# a title\n${text}`);
  return runStory("x.story", preface!, story!).join("\n");
}

test("running a .story file replaces its recorded output and preserves all other lines", () => {
  expect(runText("begun; watch put_promise\nupload a A@5 // why\n----\n  old\n")).toBe(
    "# a title\nbegun; watch put_promise\nupload a A@5 // why\n----\n  disk put_promise /site/a A@5\n",
  );
});

test("parses a file that starts with a title and has CRLF line endings", () => {
  expect(splitSections("# one\r\nstart\r\n# two\r\n")).toEqual([
    { first: 1, lines: [] },
    { first: 1, lines: ["# one", "start"] },
    { first: 3, lines: ["# two", ""] },
  ]);
});

test.each([
  ["start appendOnly=no", /appendOnly must be true or false$/],
  ["start keepMin=two", /keepMin is a number$/],
  [
    "begun; upload a A@0; fail put_promise nospace",
    /unknown disk error code "nospace"; expected one of: .*no_space/,
  ],
  ["begun; upload a A@0 done put_promise", /a ; is missing before "done"$/],
  ["strat", /^x.story:4: unknown command "strat"; expected one of: has, .* define, begun$/],
  ["begun\nupload a A@0 bye=c2", /^x.story:5: unknown option "bye"; expected one of: by, /],
  ["start keepMn=1", /^x.story:4: unknown option "keepMn"; expected one of: .*keepMin/],
  ["begun; wait 1s untill=remove", /unknown option "untill"; expected one of: step, until$/],
  ["begun; skip 1s until=remove", /unknown option "until"; expected one of: none$/],
  ["begun; wait 1x", /"1x" is not a number/],
  ["begun; upload a A", /is not a version/],
  ["begun; watch comit", /unknown topic "comit"; expected one of: .*commit/],
  ["begun; watch commit=isRedy", /unknown field of commit "isRedy"; expected one of: isReady/],
  ["begun; always remvoe: done remove", /unknown topic "remvoe"/],
  ["begun; page /status/ imgaes", /unknown field "imgaes"; expected one of: .*images/],
  ["begun; done commit", /the server has not requested commit; open: nothing$/],
  ["begun; gossip n1 watching=[/site/a", /a closing bracket is missing$/],
  ["watch disk", /use `start` first$/],
  ["begun; open", /^x.story:3: a story must end with ----/],
])("rejects the invalid story %j", (text, words) => {
  expect(() => runText(text)).toThrow(words);
});

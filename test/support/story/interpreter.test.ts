/** Tests the story interpreter, in particular that an error names its line and lists the valid alternatives. */
import { expect, test } from "vitest";
import { splitSections, runStory } from "./interpreter.ts";

function runText(text: string): string {
  const [preface, story] = splitSections(`define begun: start\n\n# a title\n${text}`);
  return runStory("x.story", preface!, story!).join("\n");
}

test("replaces the recorded output and preserves all other lines", () => {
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
  ["start appendOnly=no", /appendOnly is true or false$/],
  ["start keepMin=two", /keepMin is a number$/],
  ["begun; upload a A@0; fail put_promise nospace", /no code of a disk "nospace"; there are: .*no_space/],
  ["begun; upload a A@0 done put_promise", /a ; is missing before "done"$/],
  ["strat", /^x.story:4: there is no command "strat"; there are: has, .* define, begun$/],
  ["begun\nupload a A@0 bye=c2", /^x.story:5: there is no option "bye"; there are: by, /],
  ["start keepMn=1", /^x.story:4: there is no option "keepMn"; there are: .*keepMin/],
  ["begun; wait 1s untill=remove", /no option "untill"; there are: step, until$/],
  ["begun; skip 1s until=remove", /no option "until"; there are: none$/],
  ["begun; wait 1x", /"1x" is no number/],
  ["begun; upload a A", /is no version/],
  ["begun; watch comit", /no topic "comit"; there are: .*commit/],
  ["begun; watch commit=isRedy", /no member of commit "isRedy"; there are: isReady/],
  ["begun; always remvoe: done remove", /no topic "remvoe"/],
  ["begun; page /status/ imgaes", /no member "imgaes"; there are: .*images/],
  ["begun; done commit", /the server has not asked for commit; open: nothing$/],
  ["begun; gossip n1 watching=[/site/a", /a closing bracket is missing$/],
  ["watch disk", /`start` comes first$/],
  ["begun; open", /^x.story:3: a story ends with ----/],
])("rejects the invalid story %j", (text, words) => {
  expect(() => runText(text)).toThrow(words);
});

/** Makes this process behave as if the optional package koffi were not installed. */
// oxlint-disable no-underscore-dangle
const Module = require("node:module");

const resolveFilename = Module._resolveFilename;
Module._resolveFilename = (name, ...rest) =>
  resolveFilename(name === "koffi" ? "koffi-is-hidden" : name, ...rest);

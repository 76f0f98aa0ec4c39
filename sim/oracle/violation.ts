/** What a run is failed for: a promise by its name, and how it was broken. */

/** Each promise, as it holds. */
export const PROMISES = {
  mixed_tree: "what is visible at a path is one uploaded image, whole",
  wrong_bytes: "only bytes of uploaded files are written into an image",
  image_changed: "a file of an image that is or was visible is never written, nor are its mode and times set",
  folder_changed: "a folder that a path has shown never shows other content",
  time_not_later: "other content of a file has a later time, and none is far ahead of the clock",
  stray_entry: "nothing but images lies in a base directory",
  foreign_deleted: "a directory that others have put where an image comes is never deleted",
  outside_modified: "a server never modifies or moves a volume that is mounted inside one of its trees",
  went_back: "a path never shows an older version than before, or nothing",
  acked_lost: "what a server has reported survives everything but the loss of its disk",
  append_replaced: "an append-only path keeps its first image",
  torn_file: "a file of a database is written aside, and a power cut leaves it whole",
  promise_lost: "what a server has accepted is on its disk, and is fetched after a start",
  floor_lost: "what a server has committed is the floor of its path, and that never goes down",
  unauthorised: "only who has a key that may write there can publish",
  future_taken: "a signature from more than five minutes ahead is refused",
  older_taken: "a server never takes what is smaller than what it has or fetches",
  condition_ignored: "a conditional replace is accepted only where its condition holds",
  wrongly_refused: "an upload is refused only for a reason that is true",
  falsely_blamed: "a server blames another one, or its disk, only for what has happened",
  false_success: "what a client is told to be at a server is there",
  told_late: "a change is told at once, where nothing goes wrong",
  client_forgotten: "a client that brought the winner learns that it is everywhere",
  end_untold:
    "a client ends within seconds when a server to which it is connected has a newer version, or has given its version up, or when no source has the data",
  gave_up_early:
    "a client that brings a known version back goes on with other servers when one has missed the present version",
  wrong_reading: "what a client reads is one uploaded image, whole, that a server had while it read",
  reading_failed: "a client can read an image while one of its servers has it and is reached",
  reading_hangs: "a client that reads ends within its time",
  wrong_survey: "a client that asks which servers have an image is told of each one once, and what it has",
  signed_early: "a client that asks its servers what they have at a path signs later than that",
  signed_ahead: "a client signs far ahead of its clock only after a signature of a key that it trusts",
  wrong_status: "the exit status of a client says whether its upload was received",
  source_blamed: "a client reports that its files cannot be read, or have changed, only if that is so",
  source_mixed: "a client uploads only a state that its source really had",
  empty_signed: "a client replaces no image by a directory without files, unless its user agrees",
  part_left: "a client that cannot read all of an image leaves nothing of it on its disk",
  wrong_answer: "a question is answered once, with the bytes that were asked for",
  old_server_ended:
    "a server of 0.6.12 never gets an image with a name that is not UTF-8, at which it would end",
  not_offered: "a message that 0.6.12 does not know goes only to a side that has offered its feature",
  told_too_much: "a server announces only blocks that it has stored",
  fetched_again: "a block that the disk of a server has stored is not fetched again",
  sent_twice: "equal blocks of an image are requested once",
  wrong_address: "a server talks only to those that its peer file names",
  too_fast: "a server with a bound of bandwidth sends and receives no more in any second",
  too_many: "connections, questions and packets keep within their bounds",
  not_at_rest: "servers that agree ask each other for nothing, and keep nothing that nobody needs",
  taken_early: "a version that some servers try first is on no other server before these have it",
  not_converged: "after the last fault all servers hold the winner within the bound",
  damage_unfound:
    "damage of an image is found by the next reading, and before the same upload is reported once more",
  refused_shown: "a version that the check of a server refuses is never visible there",
  hook_blind: "a check sees all of a version, and the command after the swap sees it at its name",
  hook_again: "a command that has ended for a version never runs again for it, once the disk says so",
  hook_forgotten: "the command after the swap runs for each version that stays",
  received_early:
    "a client hears that a server has its upload when the command after the swap has ended there",
  version_lost: "a server keeps as many replaced versions as are set, each once and whole, until it drops it",
  wrong_history:
    "a server keeps the version before the present one, knows which versions were taken back, and a restart changes none of it",
  refusal_untold: "a version that a check keeps out is a problem of its server, also after a restart",
  shown_again: "a version that was refused or taken back is not visible again without a newer signature",
  removed_wrongly:
    "nothing goes that the rules or the keep list keep, while that cannot be read, or after the clock was set",
  came_back: "what is removed is written down before it goes, and its old signature brings nothing back",
  kept_too_long: "what nothing keeps goes in the end",
  index_lost: "an index that an image or a promise needs stays",
  problem_untold: "a problem of the status page begins once in the log, and ends there when it is over",
  newest_late: "of the images that a server has missed, it fetches the newest one first",
  wrong_page: "status pages show the images, downloads and directories that a server has, and no others",
  wrong_view:
    "a server at rest knows each living server of its peer file once, by its present machine id, and no other",
  silence_untold:
    "a listed server that is heard no more is a problem within two minutes, and none while it is heard",
  standstill_untold:
    "what a server lacks for minutes, while another one has it, is a problem with a true cause",
  deceived:
    "a server with a cluster key believes only what one with a key has sent it since it started, and that once",
  spoke_plainly: "a closed server sends nothing in plain, and no server does to one that has proved a key",
  cluster_opened:
    "a new server asks the others before it speaks in plain, and takes nothing from a closed one until it is closed",
  removed_key_opens: "a connection ends when the key that has proved it is removed",
  read_by_stranger: "a closed cluster gives a client only what a key of its user may read",
  recording_differs: "what is recorded of a server repeats all that it did",
  own_promise: "`check` of the protocol holds after each step",
  own_end: "`atEnd` of the protocol holds a minute after the last fault",
  reader_robbed: "a replaced tree stays whole for a while, for the programs that have it open",
  reserve_used: "a new image takes no room of the reserve of its disk",
  time_lost: "a download takes the time of its lines, and a known time more for each connection that breaks",
  problem_unfounded: "a server has a problem only for a cause, and no longer than that lasts",
  books_differ: "each count of a server equals what it counts, and nothing waits for what has ended",
  machine_failed: "no input makes a machine fail",
} as const;

export type ViolationCode = keyof typeof PROMISES;

export class Violation extends Error {
  readonly code: ViolationCode;

  constructor(code: ViolationCode, detail: string) {
    super(`${code}: ${detail}`);
    this.code = code;
  }
}

// Keys as bytes: how the page compares, shortens and shows them.
import { bytesOf, type Named, show } from "./values";

/** A key with one character for each byte. Such strings sort as the nodes sort keys, also if the key is not text. */
export type RawKey = string;

const binary = (data: Uint8Array): RawKey => Array.from(data, byte => String.fromCharCode(byte)).join("");
const hex = (key: RawKey, mark: string): string =>
    Array.from(key, byte => mark + byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");

export const rawOf = (record: Named): RawKey => binary(bytesOf(record));

/** The key as the value of a query's parameter. */
export const encoded = (key: RawKey): string => key.replace(/[^\w.:/-]/g, byte => hex(byte, "%"));

/** Characters that are invisible, or that change how their neighbours look. */
const invisible = /[\p{C}\p{Zl}\p{Zp}]/gu;

/** A text with its invisible characters written as `\xNN`, so that it can't pass for another text. */
export const visible = (text: string): string => text.replace(invisible, key => hex(rawOf({ key }), "\\x"));

/** A key for people. As in redis-cli, bytes that are not text are written as `\xNN`. */
export function labelOf(key: RawKey): string {
    const parts = key.split("\0").map(part => {
        const data = Uint8Array.from(part, byte => byte.charCodeAt(0));
        return show(data, "text") ?? part.replace(/[^ -~]/g, byte => hex(byte, "\\x"));
    });
    return visible(parts.join("\0"));
}

/** Leaves out the middle of a long text, because keys often differ only at their ends. */
export function shortened(text: string): string {
    const characters = [...text];
    return characters.length <= 80 ? text : `${characters.slice(0, 50).join("")}…${characters.slice(-24).join("")}`;
}

/** What the keys of a Redis database begin with. Database 0 has no prefix. */
export const prefixOfDatabase = (name: string): string => (name === "0" ? "" : `{redis:${name}}`);

/** Whether a listing of a prefix includes a key. It leaves out the keys of a Redis database that the prefix does not name. */
export function isListed(key: RawKey, prefix: RawKey): boolean {
    const database = /^\{redis:(?!0\})[\w.-]{1,64}\}/.exec(key)?.[0] ?? "";
    return key.startsWith(prefix) && database.length <= prefix.length;
}

/** The key up to its first separator after a prefix; null if there is no separator. */
export function groupOf(key: RawKey, prefix: RawKey): RawKey | null {
    const separator = key.slice(prefix.length).search(/[:/]/);
    return separator < 0 ? null : key.slice(0, prefix.length + separator + 1);
}

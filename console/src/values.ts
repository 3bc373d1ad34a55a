// Values as text, JSON or hex, and back; records as the HTTP interface gives them.

/** Something with a key, which is in base64 if it is not text. */
export interface Named {
    key?: string;
    keyBase64?: string;
}

export interface Item extends Named {
    value?: string;
    valueBase64?: string;
    /** Missing for a string. A hash of a Redis client has its fields as JSON in the value, a collection its size. */
    type?: string;
    version: string;
    /** Milliseconds since 1970. Missing if it never expires; null if not known, since watches do not tell it. */
    expiresAtMs?: number | null;
}

export type Form = "text" | "json" | "hex";

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

const fromBase64 = (text: string): Uint8Array =>
    Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), c => c.charCodeAt(0));
const toBase64 = (data: Uint8Array): string => btoa(Array.from(data, byte => String.fromCharCode(byte)).join(""));
const toHex = (data: Uint8Array): string =>
    Array.from(data, (byte, i) => byte.toString(16).padStart(2, "0") + (i % 16 === 15 ? "\n" : " "))
        .join("")
        .trim();

export const valueOf = (item: Partial<Item>): Uint8Array =>
    item.value !== undefined ? encoder.encode(item.value) : fromBase64(item.valueBase64 ?? "");

/** The record's address. Browsers fold segments of dots and change some characters: only plain keys go into paths. */
export function pathOf(item: Named): string {
    if (item.key !== undefined && /^[\w:@~./-]+$/.test(item.key) && !/(^|\/)\.{1,2}(\/|$)/.test(item.key)) {
        return `/kv/${item.key}`;
    }

    return `/kv?keyBase64=${encodeURIComponent(item.keyBase64 ?? toBase64(encoder.encode(item.key)))}`;
}

export const bytesOf = (item: Named): Uint8Array =>
    item.key !== undefined ? encoder.encode(item.key) : fromBase64(item.keyBase64 ?? "");

export const isText = (data: Uint8Array): boolean => {
    try {
        return !decoder.decode(data).includes("\0");
    } catch {
        return false;
    }
};

/** How the value reads in a form; null if it is not of that form. */
export function show(data: Uint8Array, form: Form): string | null {
    if (form === "hex") {
        return toHex(data);
    }

    if (!isText(data)) {
        return null;
    }

    const text = decoder.decode(data);
    return form === "text" ? text : indent(text);
}

/** The beginning of a value, for a table. */
export function preview(item: Partial<Item>): string {
    const data = valueOf(item).subarray(0, 400);
    const text = show(data, "text") ?? show(data.subarray(0, 40), "hex")!;
    return text.length > 120 ? `${text.slice(0, 120)}…` : text;
}

/** The bytes that an edited text stands for, or what is wrong with it. */
export function parse(text: string, form: Form): Uint8Array | string {
    if (form === "hex") {
        const digits = text.replace(/\s+/g, "");
        return /^([0-9a-f]{2})*$/i.test(digits)
            ? Uint8Array.from(digits.match(/../g) ?? [], pair => parseInt(pair, 16))
            : "Hex takes pairs of the digits 0 to 9 and a to f.";
    }

    if (form === "json") {
        try {
            JSON.parse(text);
        } catch (error) {
            return `This is not JSON: ${(error as Error).message}`;
        }
    }

    return encoder.encode(text);
}

/** The body of a PUT. */
export function bodyOf(data: Uint8Array, life: number | "keep"): string {
    const value = isText(data) ? { value: decoder.decode(data) } : { valueBase64: toBase64(data) };
    return JSON.stringify(
        life === "keep" ? { ...value, keepExpiry: true } : life > 0 ? { ...value, ttlSeconds: life } : value,
    );
}

/** JSON with line breaks. Numbers and strings stay as they are written: parsing would round long numbers. */
function indent(text: string): string | null {
    try {
        JSON.parse(text);
    } catch {
        return null;
    }

    let depth = 0;
    const line = () => `\n${"  ".repeat(depth)}`;
    const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
    return tokens
        .map((token, i) => {
            switch (token) {
                case "{":
                case "[":
                    depth++;
                    return /[}\]]/.test(tokens[i + 1] ?? "") ? token : token + line();
                case "}":
                case "]":
                    depth--;
                    return /[{[]/.test(tokens[i - 1] ?? "") ? token : line() + token;
                case ",":
                    return token + line();
                case ":":
                    return ": ";
                default:
                    return token;
            }
        })
        .join("");
}

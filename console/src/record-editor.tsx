// One record: its value in three forms, saved only over the version that was read.
import { useEffect, useRef, useState } from "preact/hooks";
import { propose } from "./actions";
import { type Call, curl, flotilla, send } from "./calls";
import { Elements, isCollection } from "./elements";
import { Expiry, readRecord, secondsUntil } from "./expiry";
import { labelOf, rawOf, shortened } from "./keys";
import { Choice, Command } from "./parts";
import { nodeTime, useKnown, useObstacle } from "./store";
import { bodyOf, type Form, type Item, isText, type Named, parse, pathOf, show, valueOf } from "./values";

interface Conflict {
    /** What is there now; null if it was deleted. */
    theirs: Item | null;
}

export function RecordEditor(props: {
    /** Null for a new record. */
    item: Item | null;
    /** The prefix of the Redis database in which a new record is created. */
    database: string;
    /** The newest version of the record that the page has heard of. */
    latest?: Item;
    onChange: (record: Named, item: Item | null) => void;
    onClose: () => void;
}) {
    const [base, setBase] = useState(props.item);
    const data = base ? valueOf(base) : new Uint8Array();
    const [form, setForm] = useState<Form>(isText(data) ? "text" : "hex");
    const [edited, setEdited] = useState<string | null>(null);
    const [newKey, setNewKey] = useState("");
    const [ttl, setTtl] = useState("");
    const [persists, setPersists] = useState(false);
    const [problem, setProblem] = useState<string | null>(null);
    const [note, setNote] = useState("");
    const [conflict, setConflict] = useState<Conflict | null>(null);
    const [wasRefused, setRefused] = useState(false);
    const obstacle = useObstacle("/kv");
    const top = useRef<HTMLDivElement>(null);
    // On a phone the editor opens above the keys, which can be outside the window.
    useEffect(() => void top.current?.scrollIntoView({ block: "nearest" }), []);
    const modes = useKnown("cluster")?.shards.map(shard => shard.mode) ?? [];
    const isRegister = (mode: string) => mode === "quorum" || mode === "async";
    // These modes compare no versions. Where shards differ, an answer tells how this one is.
    const isBare = modes.length > 0 && (modes.every(isRegister) || (wasRefused && modes.some(isRegister)));

    const text = edited ?? show(data, form);
    const target: Named = base ?? { key: props.database + newKey };
    const name = labelOf(rawOf(target));
    const bytes = text === null ? "" : parse(text, form);
    // The list may be old, and a watch does not tell the expiry.
    useEffect(() => {
        if (base) {
            readRecord(base, isBare).then(({ body }) =>
                setBase(old => (body && body.version === old?.version ? body : old)),
            );
        }
    }, [base?.version]);

    /** The time to live for a save; 0 for none. Without a wish the expiry stays: null if it has passed. */
    const lifeOf = (record: Item | null) => (persists ? 0 : ttl ? Number(ttl) : secondsUntil(record?.expiresAtMs));
    /** The node keeps an expiry exactly, except in the modes that compare no versions. There the time that is left is sent. */
    const keepsExpiry = (record: Item | null | undefined) => !!record?.expiresAtMs && !persists && !ttl && !isBare;
    const save = (over: string | null, life: number | "keep"): Call => ({
        method: "PUT",
        path: pathOf(target),
        body: bodyOf(bytes as Uint8Array, life),
        headers: {
            "Content-Type": "application/json",
            ...(isBare ? {} : over ? { "If-Match": `"${over}"` } : { "If-None-Match": "*" }),
        },
    });
    const showConflict = async () => {
        const answer = await readRecord(target, isBare);
        if (answer.ok) {
            setConflict({ theirs: answer.body });
        } else {
            setProblem(
                `Not saved: someone else changed the record, and its current value can't be read: ${answer.problem}`,
            );
        }
    };

    const store = async (over: string | null) => {
        setProblem(null);
        setNote("");
        if (typeof bytes === "string") {
            setProblem(bytes);
            return;
        }

        if (!persists && ttl && !(Number(ttl) > 0)) {
            setProblem("Not saved: the time to live must be more than 0 seconds.");
            return;
        }

        // These modes compare no versions, so only a read can tell that the key has a hash or a collection now.
        if (isBare) {
            const present = await readRecord(target, isBare);
            if (!present.ok) {
                setProblem(`Not saved, since its type can't be read: ${present.problem}`);
                return;
            }

            if (present.body?.type) {
                setConflict({ theirs: present.body });
                return;
            }
        }

        // The record may have got an expiry since it was shown.
        const there = (base || over) && !persists && !ttl ? await readRecord(target, isBare) : null;
        const life = lifeOf(there?.body ?? base);
        if (there?.ok === false || life === null) {
            setProblem(
                there?.ok === false
                    ? `Not saved, since its expiry can't be read: ${there.problem}`
                    : "Not saved: the record has expired. To recreate it, set a time to live or remove the expiry.",
            );
            return;
        }

        const keeps = keepsExpiry(there?.body);
        const expiresAtMs = life ? Math.round(nodeTime() + life * 1000) : undefined;
        const answer = await send<{ version: string }>(save(over, keeps ? "keep" : life));
        if (answer.ok) {
            const value = JSON.parse(bodyOf(bytes, 0)) as Partial<Item>;
            const saved: Item = {
                ...(base?.keyBase64 ? { keyBase64: base.keyBase64 } : { key: target.key }),
                ...value,
                version: answer.body.version,
                expiresAtMs,
            };
            setBase(saved);
            setTtl("");
            setPersists(false);
            setEdited(null);
            setConflict(null);
            setNote(`Saved as version ${saved.version}.`);
            props.onChange(target, saved);
        } else if (answer.status === 412) {
            await showConflict();
        } else {
            setProblem(answer.problem);
            setRefused(answer.code === "unsupported_in_mode");
        }
    };
    const remove = () =>
        propose({
            name: `Delete ${shortened(name)}`,
            effect: isBare
                ? "The record is deleted permanently, even if someone has changed it since you opened it."
                : "The record is deleted permanently, unless someone has changed it since you opened it.",
            call: {
                method: "DELETE",
                path: pathOf(target),
                headers: isBare ? {} : { "If-Match": `"${base!.version}"` },
            },
            command: hasWord(target)
                ? flotilla(`del${isBare ? "" : ` --if-version ${base!.version}`}`, target.key)
                : null,
            isDangerous: true,
            onDone: () => props.onChange(target, null),
        });
    const take = (theirs: Item | null) => {
        setBase(theirs);
        setEdited(null);
        setConflict(null);
        props.onChange(target, theirs);
    };
    const head = (
        <div class="panel-head" ref={top}>
            <h2 {...(shortened(name) !== name && { class: "long", tabIndex: 0 })}>{base ? name : "New record"}</h2>
            <button type="button" class="close" onClick={props.onClose}>
                Close
            </button>
        </div>
    );
    if (base && isCollection(base)) {
        return (
            <section class="panel editor" aria-label={`Record ${name}`}>
                {head}
                <p>
                    <span class="tag">{base.type}</span> Redis clients can change it. Expires:{" "}
                    <Expiry at={base.expiresAtMs} />
                </p>
                <Elements item={base} />
                <div class="buttons">
                    <button type="button" class="danger" onClick={remove}>
                        Delete
                    </button>
                </div>
            </section>
        );
    }

    const isOutdated = base && props.latest && props.latest.version !== base.version;
    const shownLife = base?.expiresAtMs === null ? null : keepsExpiry(base) ? "keep" : lifeOf(base);
    const valid = typeof bytes !== "string" && (base ? !base.type : newKey);
    return (
        <section class="panel editor" aria-label={base ? `Record ${name}` : "New record"}>
            {head}
            {base && <TypeNotice item={base} />}
            {!base && (
                <label>
                    {props.database ? `Key, without the prefix ${props.database}` : "Key"}
                    <input
                        type="text"
                        value={newKey}
                        spellcheck={false}
                        onInput={e => setNewKey(e.currentTarget.value)}
                    />
                </label>
            )}
            <Choice
                label="Show the value as"
                value={form}
                options={[
                    ["text", "Text"],
                    ["json", "JSON"],
                    ["hex", "Hex"],
                ]}
                onChange={next => {
                    const now = typeof bytes === "string" ? data : bytes;
                    setForm(next);
                    setEdited(edited === null ? null : show(now, next));
                }}
            />
            {text === null ? (
                <p class="notice">The value is not {form === "json" ? "JSON" : "text"}. View it as hex.</p>
            ) : (
                <label>
                    Value
                    <textarea
                        class="value"
                        rows={10}
                        readOnly={!!base?.type}
                        spellcheck={false}
                        value={text}
                        onInput={e => setEdited(e.currentTarget.value)}
                    />
                </label>
            )}
            {base && (
                <p>
                    Expires: <Expiry at={base.expiresAtMs} />
                    {base.expiresAtMs ? `, ${new Date(base.expiresAtMs).toLocaleString("en-GB")}` : ""}
                </p>
            )}
            <label class="inline">
                Expire after
                <input
                    type="number"
                    min="0"
                    value={ttl}
                    placeholder={base?.expiresAtMs && !persists ? "keep" : "never"}
                    disabled={persists}
                    onInput={e => setTtl(e.currentTarget.value)}
                />{" "}
                seconds
            </label>
            {(!!base?.expiresAtMs || persists) && (
                <label class="inline">
                    <input type="checkbox" checked={persists} onChange={e => setPersists(e.currentTarget.checked)} />
                    Remove the expiry
                </label>
            )}
            {base && <p class="quiet">Version {base.version}. Saving keeps the expiry, unless you change it.</p>}
            <div role="status">
                {isOutdated && !conflict && <p class="warning">Someone has changed this record since you opened it.</p>}
                {problem && <p class="bad">{problem}</p>}
                {note && <p class="good">{note}</p>}
                {obstacle && <p class="warning">{obstacle}</p>}
            </div>
            {conflict ? (
                <Compare
                    conflict={conflict}
                    form={form}
                    onKeep={() => store(conflict.theirs?.version ?? null)}
                    onTake={() => take(conflict.theirs)}
                />
            ) : (
                <div class="buttons">
                    <button
                        type="button"
                        class="primary"
                        disabled={!valid || !!obstacle}
                        onClick={() => store(base?.version ?? null)}>
                        {isBare ? "Save without version check" : "Save"}
                    </button>
                    {base && (
                        <button type="button" class="danger" onClick={remove}>
                            Delete
                        </button>
                    )}
                </div>
            )}
            {valid && shownLife !== null && (
                <details>
                    <summary>Equivalent commands</summary>
                    {isText(bytes) && hasWord(target) && (
                        <Command
                            text={flotilla(`put${flags(base, shownLife, isBare)}`, target.key, show(bytes, "text")!)}
                        />
                    )}
                    <Command text={curl(save(base?.version ?? null, shownLife))} />
                </details>
            )}
        </section>
    );
}

/** Whether a command line can name the record: no word of one holds a zero, or bytes that are no text. */
const hasWord = (record: Named): record is { key: string } => record.key !== undefined && !record.key.includes("\0");

function flags(base: Item | null, life: number | "keep", isBare: boolean): string {
    const condition = isBare ? "" : base ? ` --if-version ${base.version}` : " --if-absent";
    return condition + (life === "keep" ? " --keep-expiry" : life > 0 ? ` --ttl ${Math.ceil(life)}s` : "");
}

/** Says why a record that is no string can't be saved here. */
function TypeNotice({ item }: { item: Item }) {
    return item.type ? (
        <p class="notice">
            <span class="tag">{item.type}</span> Saving would turn this record into a string. Change it with a Redis
            client, or delete it first.
        </p>
    ) : null;
}

function Compare(props: { conflict: Conflict; form: Form; onKeep: () => void; onTake: () => void }) {
    const { theirs } = props.conflict;
    return (
        <div class="conflict" role="alert">
            <p>
                <b>Not saved: someone else changed the record.</b>{" "}
                {theirs ? "The current value is:" : "The record has been deleted."}
            </p>
            {theirs && <pre tabIndex={0}>{show(valueOf(theirs), props.form) ?? show(valueOf(theirs), "hex")}</pre>}
            {!!theirs?.expiresAtMs && (
                <p>
                    Expires: <Expiry at={theirs.expiresAtMs} />
                </p>
            )}
            {theirs && <TypeNotice item={theirs} />}
            <div class="buttons">
                <button type="button" disabled={!!theirs?.type} onClick={props.onKeep}>
                    {theirs ? "Replace it with mine" : "Recreate it with my value"}
                </button>
                <button type="button" onClick={props.onTake}>
                    {theirs ? "Take theirs" : "Leave it deleted"}
                </button>
            </div>
        </div>
    );
}

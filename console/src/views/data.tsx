// Records by prefix, and live what happens to them.
import { useEffect, useRef, useState } from "preact/hooks";
import { explain, send } from "../calls";
import { ask, url } from "../connection";
import { isCollection, sizeOf } from "../elements";
import { follow } from "../events";
import { Expiry } from "../expiry";
import { plural } from "../format";
import { Explain } from "../parts";
import { RecordEditor } from "../record-editor";
import { useKnown } from "../store";
import { type Item, nameOf, preview } from "../values";

const page = 100;

export function DataView() {
    const [prefix, setPrefix] = useState("");
    const [items, setItems] = useState<Item[]>([]);
    const [cursor, setCursor] = useState<string | null>(null);
    const [problem, setProblem] = useState<string | null>(null);
    const [open, setOpen] = useState<Item | "new" | null>(null);
    const [isLive, setLive] = useState(false);
    const [isFollowing, setFollowing] = useState(false);
    const asked = useRef(0);
    const more = useRef(cursor);
    more.current = cursor;
    const node = useKnown("hello")?.node;

    const search = async (from: string | null) => {
        const turn = ++asked.current;
        const query = from ? `cursor=${encodeURIComponent(from)}` : `prefix=${encodeURIComponent(prefix)}`;
        const answer = await send<{ items: Item[]; cursor?: string }>({
            method: "GET",
            path: `/kv?${query}&limit=${page}`,
        });
        if (turn !== asked.current) {
            return;
        }

        setProblem(answer.problem);
        if (answer.ok) {
            setItems(old => (from ? [...old, ...answer.body.items] : answer.body.items));
            setCursor(answer.body.cursor ?? null);
        }
    };
    useEffect(() => {
        const timer = setTimeout(() => search(null), 150);
        return () => clearTimeout(timer);
    }, [prefix]);

    // The stream goes on with whichever node the page is connected to. Its first heartbeat says that from now on every
    // change is reported, so the existing records are read at that point.
    useEffect(() => {
        setFollowing(false);
        if (!isLive) {
            return;
        }

        let hasBegun = false;
        return follow(url(`/watch?prefix=${encodeURIComponent(prefix)}`), ask, {
            async onEvent(name, data) {
                const event = JSON.parse(data);
                if (name === "refused") {
                    // It can't begin yet. It is tried again.
                    hasBegun = false;
                    setFollowing(false);
                    setProblem(explain(event, event.status));
                } else if (name === "heartbeat" && !hasBegun) {
                    hasBegun = true;
                    await search(null);
                    setFollowing(true);
                } else if (["put", "delete", "expire"].includes(name)) {
                    setItems(old => apply(old, { ...event, expiresAtMs: null }, name === "put", more.current));
                }
            },
            async onRefusal(answer) {
                setLive(false);
                setProblem(explain(await answer.json().catch(() => ({})), answer.status));
            },
        });
    }, [isLive, prefix, node]);

    const changed = (name: string, item: Item | null) => {
        setItems(old => apply(old, item ?? { key: name, version: "" }, item !== null, more.current));
        setOpen(item);
    };
    return (
        <>
            <Explain>
                Every record has a version. Saving is a compare-and-swap: it replaces only the version that you opened.
                If someone else has changed the record, nothing is overwritten, and you see both values.
            </Explain>
            <div class="tools">
                <input
                    type="search"
                    value={prefix}
                    aria-label="Key prefix"
                    placeholder="Key prefix"
                    spellcheck={false}
                    onInput={event => setPrefix(event.currentTarget.value)}
                />
                <label class="check">
                    <input type="checkbox" checked={isLive} onChange={event => setLive(event.currentTarget.checked)} />
                    Follow changes live
                </label>
                {isLive && (
                    <span class="quiet" role="status">
                        {isFollowing ? "Every change appears here" : "Connecting"}
                    </span>
                )}
                <button type="button" onClick={() => search(null)}>
                    Read again
                </button>
                <button type="button" onClick={() => setOpen("new")}>
                    New record
                </button>
            </div>
            {problem && (
                <p class="notice bad" role="alert">
                    {problem}
                </p>
            )}
            <div class={`browser ${open ? "split" : ""}`}>
                <div class="scroll tall" tabIndex={0} role="region" aria-label="Records">
                    <table class="records">
                        <thead>
                            <tr>
                                <th>Key</th>
                                <th>Value</th>
                                <th>Expires</th>
                            </tr>
                        </thead>
                        <tbody>
                            {items.map(item => (
                                <tr key={`${nameOf(item)} ${item.version}`} class={isLive ? "arrives" : ""}>
                                    <th scope="row">
                                        <button
                                            type="button"
                                            class="plain"
                                            aria-pressed={
                                                open !== null && open !== "new" && nameOf(open) === nameOf(item)
                                            }
                                            onClick={() => setOpen(item)}>
                                            {nameOf(item) || " "}
                                        </button>
                                    </th>
                                    <td>
                                        {item.type && <span class="tag">{item.type}</span>}{" "}
                                        {isCollection(item) ? sizeOf(item) : preview(item)}
                                    </td>
                                    <td>
                                        <Expiry at={item.expiresAtMs} />
                                    </td>
                                </tr>
                            ))}
                        </tbody>
                    </table>
                    {items.length === 0 && !problem && <p class="empty">No key has this prefix.</p>}
                    {cursor && (
                        <button type="button" onClick={() => search(cursor)}>
                            Show more
                        </button>
                    )}
                    <p class="quiet">
                        {plural(items.length, "record")} shown{cursor && "; there are more"}.
                    </p>
                </div>
                {open && (
                    <RecordEditor
                        key={open === "new" ? "new" : nameOf(open)}
                        item={open === "new" ? null : open}
                        latest={open === "new" ? undefined : items.find(item => nameOf(item) === nameOf(open))}
                        onChange={changed}
                        onClose={() => setOpen(null)}
                    />
                )}
            </div>
        </>
    );
}

/** Puts a change in its place. Behind the last page that is shown it has none yet. */
function apply(items: Item[], item: Item, isThere: boolean, cursor: string | null): Item[] {
    const name = nameOf(item);
    const others = items.filter(other => nameOf(other) !== name);
    if (!isThere) {
        return others;
    }

    const at = others.findIndex(other => nameOf(other) > name);
    return at < 0
        ? cursor && others.length === items.length
            ? others
            : [...others, item]
        : others.toSpliced(at, 0, item);
}

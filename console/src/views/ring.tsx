// Which shard a key belongs to, and what moves when shards come and go.

import { useEffect, useMemo, useState } from "preact/hooks";
import { Act, type Deed } from "../actions";
import { send } from "../calls";
import { ofShard } from "../colours";
import type { Cluster, KeyLocation, Move, Preview, Ring } from "../contract";
import { bytes, clock, compact, count, plural, share } from "../format";
import { size, slots } from "../geometry";
import { Command, Explain } from "../parts";
import { mostApart, RingDrawing } from "../ring-drawing";
import { useKnown } from "../store";
import { Table } from "../table";

export function RingView(props: { rest: string }) {
    const cluster = useKnown("cluster");
    const ring = useKnown("ring");
    const program = useKnown("hello")?.program ?? "flotilla";
    const [place, setPlace] = useState<KeyLocation | null>(null);
    const [preview, setPreview] = useState<Preview | null>(null);
    const [marked, setMarked] = useState<number | null>(null);
    // What would move depends on who is there.
    const shards = cluster?.shards.map(shard => `${shard.shard} ${shard.state}`).join();
    useEffect(() => setPreview(null), [shards]);
    // The pointer on the ring draws the view anew, many times a second; this part stays as it is.
    const table = useMemo(
        () => cluster && ring && <SlotTable cluster={cluster} ring={ring} onMark={setMarked} />,
        [cluster, ring],
    );
    if (!cluster || !ring) {
        return <p class="empty">Waiting for the ring.</p>;
    }

    return (
        <>
            <Explain>
                Each key is hashed to one of 16,384 slots, which form a ring. Each shard owns some arcs of the ring.
                This is consistent hashing: when a shard is added, it takes some slots from every other shard, and
                nothing else moves. Type a key to see where it lives.
                {ring.shards.length > mostApart &&
                    ` With more than ${mostApart} shards, all slots of a shard are drawn as one arc.`}
            </Explain>
            {ring.version === 1 && (
                <div class="notice">
                    <p>
                        This cluster was created by an earlier release, so each shard's slots are scattered around the
                        ring. This command shows how much data must move to consolidate them, asks for confirmation, and
                        moves the slots without downtime:
                    </p>
                    <Command text={`${program} ring upgrade`} />
                </div>
            )}
            <div class="ring">
                <RingDrawing
                    ring={ring}
                    cluster={cluster}
                    place={place}
                    preview={preview}
                    marked={marked}
                    chosen={Number(props.rest) || null}
                    onMark={setMarked}
                />
                <div class="beside">
                    <KeyFinder onPlace={setPlace} place={place} />
                    <Changes onPreview={setPreview} preview={preview} />
                    <Moves moves={cluster.moves} />
                </div>
            </div>
            <h2>Slots by shard</h2>
            {table}
        </>
    );
}

function SlotTable(props: { cluster: Cluster; ring: Ring; onMark: (shard: number | null) => void }) {
    return (
        <Table
            label="Table of shards and their slots"
            class="tall"
            columns={{
                Shard: "text",
                State: "text",
                Slots: "number",
                Share: "number",
                "Virtual nodes": "number",
                Leader: "text",
                Replicas: "text",
            }}>
            {props.cluster.shards.map(shard => {
                const arcs = props.ring.shards.find(s => s.shard === shard.shard);
                const owned = arcs ? size(arcs.ranges) : shard.slots;
                return (
                    <tr
                        key={shard.shard}
                        onMouseEnter={() => props.onMark(shard.shard)}
                        onMouseLeave={() => props.onMark(null)}>
                        <th scope="row">
                            <a href={`#/ring/${shard.shard}`}>
                                <span class="swatch of-shard" style={ofShard(shard.shard)} />
                                {shard.shard}
                            </a>
                        </th>
                        <td>{shard.state}</td>
                        <td class="number">{count(owned)}</td>
                        <td class="number">{share(owned, slots)}</td>
                        <td class="number">{count(arcs?.virtualNodes.length || null)}</td>
                        <td>{shard.leader ?? (shard.isOpen ? "needs none" : "none")}</td>
                        <td>{shard.voters.join(", ")}</td>
                    </tr>
                );
            })}
        </Table>
    );
}

function KeyFinder(props: { place: KeyLocation | null; onPlace: (place: KeyLocation | null) => void }) {
    const [key, setKey] = useState("");
    const [problem, setProblem] = useState<string | null>(null);
    const { place, onPlace } = props;
    const cluster = useKnown("cluster");
    useEffect(() => {
        if (!key) {
            onPlace(null);
            return;
        }

        let isOver = false;
        const timer = setTimeout(async () => {
            const answer = await send<KeyLocation>({
                method: "GET",
                path: `/console/key?key=${encodeURIComponent(key)}`,
            });
            if (!isOver) {
                onPlace(answer.ok ? answer.body : null);
                setProblem(answer.problem);
            }
        }, 60);
        return () => {
            isOver = true;
            clearTimeout(timer);
        };
    }, [key, cluster]);

    return (
        <section>
            <h2>
                <label for="key">Where does a key live?</label>
            </h2>
            <input
                id="key"
                type="text"
                value={key}
                placeholder="Type any key, such as user:42"
                autocomplete="off"
                spellcheck={false}
                onInput={event => setKey(event.currentTarget.value)}
            />
            <div aria-live="polite">
                {problem && key && <p class="bad">{problem}</p>}
                {place && key && (
                    <dl class="steps">
                        {place.hashed !== place.key && (
                            <>
                                <dt>Hashed part</dt>
                                <dd>
                                    <code>{place.hashed}</code>
                                </dd>
                            </>
                        )}
                        <dt>Slot</dt>
                        <dd>{count(place.slot)}</dd>
                        <dt>Shard</dt>
                        <dd>
                            {place.shard == null ? (
                                "no shard owns this slot at the moment"
                            ) : (
                                <a href={`#/shards/${place.shard}`}>
                                    <span class="swatch of-shard" style={ofShard(place.shard)} />
                                    {place.shard}
                                </a>
                            )}
                        </dd>
                        <dt>Replicas on</dt>
                        <dd>{place.replicas.join(", ") || "–"}</dd>
                        <dt>Leader</dt>
                        <dd>{place.leader ?? "none"}</dd>
                    </dl>
                )}
            </div>
        </section>
    );
}

function Changes(props: { preview: Preview | null; onPreview: (preview: Preview | null) => void }) {
    const shards = useKnown("cluster")!.shards.filter(shard => shard.state === "active");
    const [leaving, setLeaving] = useState("");
    const [problem, setProblem] = useState<string | null>(null);
    /** The shard that the preview removes; null if it adds one. What is chosen may have changed since. */
    const [removed, setRemoved] = useState<number | null>(null);
    const { preview, onPreview } = props;
    const loadPreview = async (what: "add" | "remove", value: number) => {
        const answer = await send<Preview>({ method: "GET", path: `/console/preview?${what}=${value}` });
        setRemoved(what === "remove" ? value : null);
        onPreview(answer.ok ? answer.body : null);
        setProblem(answer.problem);
    };
    const gone = Number(leaving || shards.at(-1)?.shard);
    const deed = preview && change(preview, removed, () => onPreview(null));
    return (
        <section>
            <h2>Add or remove a shard</h2>
            <div class="buttons">
                <button type="button" onClick={() => loadPreview("add", 1)}>
                    Preview adding a shard
                </button>
                <span class="pair">
                    <button type="button" disabled={shards.length < 2} onClick={() => loadPreview("remove", gone)}>
                        Preview removing
                    </button>
                    <select
                        aria-label="Shard to remove"
                        value={String(gone)}
                        onChange={e => setLeaving(e.currentTarget.value)}>
                        {shards.map(shard => (
                            <option key={shard.shard} value={shard.shard}>
                                shard {shard.shard}
                            </option>
                        ))}
                    </select>
                </span>
            </div>
            <div aria-live="polite">
                {problem && <p class="bad">{problem}</p>}
                {preview && deed && (
                    <div class="preview">
                        <p>{preview.sentence}</p>
                        <Table
                            label="Planned slot moves"
                            class="short"
                            columns={{ From: "text", To: "text", Slots: "number", Data: "number" }}>
                            {preview.moves.map(move => (
                                <tr key={`${move.from}-${move.to}`}>
                                    <td>shard {move.from}</td>
                                    <td>shard {move.to}</td>
                                    <td class="number">{count(move.slots)}</td>
                                    <td class="number">{bytes(move.bytes)}</td>
                                </tr>
                            ))}
                        </Table>
                        <div class="buttons">
                            <Act deed={deed} disabled={!preview.fits} />
                            <button type="button" onClick={() => onPreview(null)}>
                                Forget it
                            </button>
                        </div>
                    </div>
                )}
            </div>
        </section>
    );
}

function change(preview: Preview, removed: number | null, onDone: () => void): Deed {
    const isNew = removed === null;
    const shard = removed ?? preview.moves[0]?.to;
    return {
        name: isNew ? `Add shard ${shard}` : `Remove shard ${shard}`,
        effect:
            `${preview.sentence} Clients can keep reading and writing during the rebalancing.` +
            (isNew ? "" : " The number of a removed shard is never used again."),
        call: { method: "POST", path: isNew ? "/addshard" : "/removeshard", body: `shardID=${shard}` },
        command: preview.command,
        isDangerous: !isNew,
        onDone,
    };
}

const stages: Record<string, string> = {
    offering: "contacting the target shard",
    comparing: "comparing existing data",
    staging: "copying",
    "catching-up": "copying recent changes",
    prepared: "ready to hand over",
    frozen: "handing over",
    ending: "done, notifying both shards",
};

function Moves(props: { moves: Move[] }) {
    return (
        <section>
            <h2>Slot moves in progress</h2>
            {props.moves.length === 0 && <p class="quiet">No slots are moving.</p>}
            <ul class="moves">
                {props.moves.map(move => (
                    <li key={`${move.from}-${move.to}-${move.began}`}>
                        <span>
                            shard {move.from} → {move.to}: {plural(move.slots, "slot")},{" "}
                            {stages[move.stage] ?? move.stage}
                        </span>
                        <progress
                            value={move.records}
                            max={move.recordsTotal || 1}
                            aria-label={`Move from shard ${move.from} to ${move.to}`}
                        />
                        <span class="quiet">
                            {/* What clients change meanwhile is copied again, so there may be more than at first. */}
                            {compact(move.records)} of{" "}
                            {move.recordsTotal ? compact(Math.max(move.records, move.recordsTotal)) : "?"} records
                            {move.began > 0 && `, since ${clock(move.began)}`}
                        </span>
                    </li>
                ))}
            </ul>
        </section>
    );
}

// Who holds and who waits for the locks, semaphores and leader elections of .NET applications.
import { useEffect, useState } from "preact/hooks";
import { send } from "../calls";
import { Expiry } from "../expiry";
import { byName, count, plural } from "../format";
import { readPage } from "../key-level";
import { shortened, visible } from "../keys";
import { type Lock, locksOf } from "../locks";
import { Explain, keep, PrefixField, recall } from "../parts";
import { type Listing, useRefreshed } from "../refreshed";
import { Table } from "../table";
import type { Item } from "../values";

const defaultPrefix = "locks/";
const recordsPerPage = 1000;
const maxPages = 5;
const locksShown = 100;
const processesShown = 10;
const maxApplications = 50;

export function LocksView() {
    const [chosen, setChosen] = useState(() => recall("lockPrefix"));
    const [search, setSearch] = useState("");
    const found = useLockPrefixes();
    const prefix = chosen ?? found[0] ?? defaultPrefix;
    const hasChoice = [prefix, ...found].some(other => other !== defaultPrefix);
    const path = `/kv?${new URLSearchParams({ prefix, limit: `${recordsPerPage}` })}`;
    const listing = useRefreshed<Item>(path, "items", maxPages);
    return (
        <>
            <Explain>
                These are the distributed locks of .NET applications. A leader election is a lock too, and its holder is
                the leader. A holder keeps renewing its lease. If the holder crashes, the lease expires, and the first
                waiter gets the lock.
            </Explain>
            <div class="tools">
                <PrefixField
                    label="Key prefix of the locks"
                    placeholder="Key prefix, such as shop/locks/"
                    foundLabel="Key prefixes that have locks"
                    value={prefix}
                    found={hasChoice ? found : []}
                    onChange={next => {
                        keep("lockPrefix", next);
                        setChosen(next);
                    }}
                />
                <input
                    type="search"
                    value={search}
                    aria-label="Filter by lock or process"
                    placeholder="Filter by lock or process"
                    spellcheck={false}
                    onInput={event => setSearch(event.currentTarget.value)}
                />
            </div>
            {!listing ? (
                <p class="empty loading" role="status">
                    Loading the locks.
                </p>
            ) : listing.problem ? (
                <p class="notice bad" role="alert">
                    {listing.problem}
                </p>
            ) : (
                <Locks listing={listing} search={search} prefix={prefix} />
            )}
        </>
    );
}

function Locks({ listing, search, prefix }: { listing: Listing<Item>; search: string; prefix: string }) {
    // If the listing ends early, its last lock may lack some of its records.
    const lastKey = listing.hasMore ? (listing.items.at(-1)?.key ?? "") : "";
    const all = locksOf(listing.items).filter(lock => !lastKey.startsWith(lock.folder));
    const locks = all
        .filter(lock => mentions(lock, search))
        .sort((a, b) => b.waiters.length - a.waiters.length || byName(a.name, b.name));
    const contended = locks.filter(lock => lock.waiters.length > 0).length;
    return (
        <>
            {listing.hasMore && (
                <p class="notice warning wraps">
                    Only the first {count(listing.items.length)} records were read, so locks may be missing. To find a
                    lock, add a brace and the beginning of its name or hash tag to the prefix, as in{" "}
                    <code>{`${prefix.split("{")[0]}{order`}</code>.
                </p>
            )}
            {locks.length > 0 && (
                <>
                    <Table
                        label="Table of locks"
                        class="locks"
                        columns={{ Lock: "text", Holders: "text", Waiters: "text" }}>
                        {locks.slice(0, locksShown).map(lock => (
                            <LockRow key={lock.folder} lock={lock} />
                        ))}
                    </Table>
                    <p class="quiet">
                        {plural(locks.length, "lock")}, {count(contended)} with waiters.
                        {locks.length > locksShown && ` The ${locksShown} with the most waiters are shown.`}
                    </p>
                </>
            )}
            {all.length > 0 && locks.length === 0 && <p class="empty">No lock matches the filter.</p>}
            {all.length === 0 && !listing.hasMore && (
                <p class="empty">No process holds or waits for a lock under this prefix.</p>
            )}
        </>
    );
}

function mentions(lock: Lock, search: string): boolean {
    const names = [lock.name, ...[...lock.holders, ...lock.waiters].map(party => party.process ?? "")];
    return names.some(name => name.toLowerCase().includes(search.toLowerCase()));
}

function LockRow({ lock }: { lock: Lock }) {
    return (
        <tr>
            <th scope="row" class="wraps" title={visible(lock.folder)}>
                {shortened(visible(lock.name)) || "(empty name)"}
                <small>{lock.kinds.join(", ")}</small>
            </th>
            <td class="wraps">
                <ul>
                    {lock.holders.slice(0, processesShown).map((holder, index) => (
                        <li key={index}>
                            <Process name={holder.process} role={holder.role} />
                            <small>
                                Lease expiry: <Expiry at={holder.expiresAtMs} />
                                {holder.fencingToken && ` · fencing token ${holder.fencingToken}`}
                            </small>
                        </li>
                    ))}
                </ul>
                <Rest of={lock.holders} />
            </td>
            <td class="wraps">
                <ol>
                    {lock.waiters.slice(0, processesShown).map((waiter, index) => (
                        <li key={index}>
                            <Process name={waiter.process} role={waiter.role} />
                        </li>
                    ))}
                </ol>
                <Rest of={lock.waiters} />
            </td>
        </tr>
    );
}

function Process({ name, role }: { name: string | null; role: string | null }) {
    return (
        <>
            {name ? shortened(visible(name)) : <i>unnamed process</i>} {role && <span class="tag">{role}</span>}
        </>
    );
}

function Rest({ of }: { of: unknown[] }) {
    const hidden = of.length - processesShown;
    return <span class="quiet">{of.length === 0 ? "none" : hidden > 0 && `and ${count(hidden)} more`}</span>;
}

/** The prefixes that have lock records: the default one, and those of applications with a prefix such as `shop/`. */
function useLockPrefixes(): string[] {
    const [found, setFound] = useState<string[]>([]);
    useEffect(() => {
        let isOver = false;
        const search = async () => {
            const top = await readPage("", { type: "", isFlat: false }, null);
            const groups = top.ok ? top.body.groups.flatMap(group => group.key ?? []) : [];
            const prefixes: string[] = groups.filter(group => group === defaultPrefix);
            for (const application of groups.slice(0, maxApplications)) {
                const prefix = application + defaultPrefix;
                const path = `/kv?${new URLSearchParams({ prefix, limit: "1" })}`;
                const answer = isOver ? null : await send<{ items?: Item[] }>({ method: "GET", path });
                if (answer?.body.items?.length) {
                    prefixes.push(prefix);
                }
            }

            setFound(prefixes);
        };
        void search();
        return () => {
            isOver = true;
        };
    }, []);
    return found;
}

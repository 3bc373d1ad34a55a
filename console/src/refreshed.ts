// A list that the page reads again every few seconds.
import { useEffect, useState } from "preact/hooks";
import { send } from "./calls";

const refreshMs = 2000;

export interface Listing<T> {
    items: T[];
    hasMore: boolean;
    problem: string | null;
}

/** Reads the list in one field of a response, and reads it again every few seconds. Null until the first response. */
export function useRefreshed<T>(path: string, field: string, maxPages: number): Listing<T> | null {
    const [listing, setListing] = useState<Listing<T> | null>(null);
    useEffect(() => {
        let isOver = false;
        const read = async () => {
            const next: Listing<T> = { items: [], hasMore: false, problem: null };
            let cursor: string | undefined;
            let pages = 0;
            do {
                const page: string = cursor ? `${path}&cursor=${encodeURIComponent(cursor)}` : path;
                const answer = await send<Record<string, T[]> & { cursor?: string }>({ method: "GET", path: page });
                next.items.push(...(answer.body[field] ?? []));
                next.problem = answer.problem;
                cursor = answer.body.cursor;
                next.hasMore = cursor !== undefined;
            } while (cursor && ++pages < maxPages && !isOver);

            if (!isOver) {
                setListing(next);
                timer = setTimeout(read, refreshMs);
            }
        };
        setListing(null);
        let timer = setTimeout(read, 150);
        return () => {
            isOver = true;
            clearTimeout(timer);
        };
    }, [path]);
    return listing;
}

// Who may do what, and until when. It only shows: users are changed with the command line.
import { useEffect, useState } from "preact/hooks";
import { type Answer, send } from "../calls";
import { count } from "../format";
import { Table } from "../table";

interface User {
    name: string;
    rights: string[];
    tokens: number;
    /** When each token expires, as ISO 8601; null for never. Absent if none does. */
    ends?: (string | null)[];
    redisDatabase?: string;
}

export function UsersView() {
    const [answer, setAnswer] = useState<Answer<{ users: User[] }> | null>(null);
    useEffect(() => void send<{ users: User[] }>({ method: "GET", path: "/users" }).then(setAnswer), []);
    if (!answer?.ok) {
        return <p class={answer ? "notice" : "empty"}>{answer?.problem ?? "Loading the users."}</p>;
    }

    return (
        <>
            <Table
                label="Table of users"
                columns={{
                    User: "text",
                    Permissions: "text",
                    "Redis database": "text",
                    Tokens: "number",
                    "Next token expires": "text",
                }}>
                {answer.body.users.map(user => (
                    <tr key={user.name}>
                        <th scope="row" class="wraps">
                            {user.name}
                        </th>
                        <td class="wraps">{user.rights.join(", ") || "none"}</td>
                        <td>{user.redisDatabase ?? "–"}</td>
                        <td class="number">{count(user.tokens)}</td>
                        <td>{firstEnd(user)}</td>
                    </tr>
                ))}
            </Table>
            <p class="quiet">
                Manage users with <code>flotilla user</code>.
            </p>
        </>
    );
}

function firstEnd(user: User): string {
    const [first] = (user.ends ?? []).filter(end => end !== null).sort();
    return first ? new Date(first).toLocaleString("en-GB") : "–";
}

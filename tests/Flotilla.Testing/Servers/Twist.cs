using Flotilla.Contracts.Http;
using Flotilla.Machines.Connections;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Testing.Servers;

/// <summary>A request that a <see cref="NodeProxy"/> has received, or one command of a batch.</summary>
public sealed record Seen(string Method, string Key, string Target, byte[] Body, IHeaderDictionary Headers)
{
    /// <summary>Whom the client's certificate names; null without TLS.</summary>
    public ConnectionSecurity? Security { get; init; }

    /// <summary>The index of a command in its batch.</summary>
    public int Place { get; init; }

    /// <summary>The target without its query.</summary>
    public string Path => Target.Split('?')[0];

    /// <summary>The header <c>Idempotency-Key</c>; empty without one.</summary>
    public string IdempotencyKey => Headers["Idempotency-Key"].ToString();
}

/// <summary>What a <see cref="NodeProxy"/> does with a request, instead of just passing it on.</summary>
public abstract record Twist
{
    /// <summary>Answers with this problem. The node does not get the request, or this command of a batch.</summary>
    public sealed record Refuse(
        int Status, string Code, string? Leader = null, string? RetryAfter = null, long? LogTimeMs = null, string? Detail = null,
        IReadOnlyList<ShardChangeDocument>? Shards = null) : Twist
    {
        /// <summary>Whether the answer says that the server no longer knows the outcome.</summary>
        public bool? Forgotten { get; init; }

        /// <summary>Whether the answer says that a retry does not help.</summary>
        public bool? Permanent { get; init; }

        /// <summary>What the answer says is full.</summary>
        public string? Exhausted { get; init; }

        /// <summary>The other commands of a batch are refused with this one.</summary>
        public bool EndsBatch { get; init; }

        /// <summary>The body of the answer.</summary>
        public Problem ToProblem()
        {
            var hint = Leader is null ? null : new LeaderHint("n2", Leader);
            var detail = Detail ?? $"scripted {Code}";
            return new Problem($"urn:flotilla:problem:{Code}", Code, Status, detail, Code, hint, null, LogTimeMs, Shards)
            {
                Forgotten = Forgotten,
                Permanent = Permanent,
                Exhausted = Exhausted,
            };
        }
    }

    /// <summary>Closes the connection, with or without passing the request on first.</summary>
    public sealed record Break(bool Apply) : Twist;

    /// <summary>Passes the request on or not, and sends no answer, or only this beginning.</summary>
    public sealed record Hang(bool Apply, string? Begin = null) : Twist;

    /// <summary>Passes the request on, but answers with a status and a page of its own.</summary>
    public sealed record Proxy(int Status) : Twist;

    /// <summary>Answers as usual and then closes the connection, like a node that is about to stop.</summary>
    public sealed record Leave : Twist;

    /// <summary>Has the node forward the request against the client's wish, so that it looks like the leader.</summary>
    public sealed record Forward : Twist;

    /// <summary>Passes the request on when the task is done.</summary>
    public sealed record Wait(Task Until) : Twist;
}

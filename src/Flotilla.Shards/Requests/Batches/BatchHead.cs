using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>How the commands of a batch run. The values are on disk, so they are explicit and append-only.</summary>
public enum BatchForm : byte
{
    /// <summary>A transaction without a head, for logs below <see cref="FormatLevel.RedisDatabases"/>.</summary>
    Earlier = 0,

    /// <summary>All or none, under one version.</summary>
    Transaction = 1,

    /// <summary>A part of a pipeline: each takes effect by itself, as long as there is room for its reply.</summary>
    SubBatch = 2,

    /// <summary>None: the leader has found that a watched key was written meanwhile (<c>MissingKeys</c>).</summary>
    Aborted = 3,
}

/// <summary>What holds for all commands of a <see cref="RedisBatch"/>.</summary>
/// <param name="Form">How they run.</param>
/// <param name="Prefix">That of their <see cref="RedisDatabase"/>; empty for the sharded key space.</param>
/// <param name="ReplyBytes">The most bytes of their replies, for which the sender has memory.</param>
/// <param name="IsResp2">Replies take the shapes for a client of that protocol (<see cref="ReplyWriter.IsResp2"/>).</param>
public readonly record struct BatchHead(
    BatchForm Form, ReadOnlyMemory<byte> Prefix, int ReplyBytes = RedisBatch.MaxReplyBytes, bool IsResp2 = false)
{
    /// <summary>A command is a script, or the trace of one.</summary>
    public bool HasScripts { get; init; }

    /// <summary>The <see cref="ScriptPermissions"/> for its scripts.</summary>
    public ReadOnlyMemory<byte> Permissions { get; init; }

    /// <summary>What the leader adds when it has run the scripts, since <see cref="FormatLevel.ScriptGuards"/>; otherwise null.</summary>
    public ScriptGuard? Guard { get; init; }
}

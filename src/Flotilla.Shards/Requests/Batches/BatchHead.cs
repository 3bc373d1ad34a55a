using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>How the commands of a batch run. The values are on disk, so they are explicit and append-only.</summary>
public enum BatchForm : byte
{
    /// <summary>A transaction without a head. It is the only form of old entries, and the only one for an idempotency key.</summary>
    Earlier = 0,

    /// <summary>The commands take effect atomically, under one version.</summary>
    Transaction = 1,

    /// <summary>A part of a pipeline: each command takes effect separately, as long as its reply fits within the limit.</summary>
    SubBatch = 2,

    /// <summary>No command runs: the leader has found that a watched key was written in the meantime (<c>MissingKeys</c>).</summary>
    Aborted = 3,

    /// <summary>
    /// A part of a pipeline with keys of several slots, since <see cref="FormatLevel.OrderedPipelines"/>. The commands take effect
    /// atomically. As in a sub-batch, each has its own version and its own watch events, and its reply says how many records it has found.
    /// </summary>
    Pipeline = 4,
}

/// <summary>The header of a <see cref="RedisBatch"/>: the settings that apply to all its commands.</summary>
/// <param name="Form">How the commands run.</param>
/// <param name="Prefix">The key prefix of their <see cref="RedisDatabase"/>; empty for the sharded database.</param>
/// <param name="ReplyBytes">The maximum total size of the replies, for which the sender has memory.</param>
/// <param name="IsResp2">Whether replies are shaped for a RESP2 client (<see cref="ReplyWriter.IsResp2"/>).</param>
public readonly record struct BatchHead(
    BatchForm Form, ReadOnlyMemory<byte> Prefix, int ReplyBytes = RedisBatch.MaxReplyBytes, bool IsResp2 = false)
{
    /// <summary>Whether any command of the batch is a script or a script's trace.</summary>
    public bool HasScripts { get; init; }

    /// <summary>The <see cref="ScriptPermissions"/> for the batch's scripts.</summary>
    public ReadOnlyMemory<byte> Permissions { get; init; }

    /// <summary>Whether the leader adds <see cref="ScriptKeys"/> to the reply of each script.</summary>
    public bool ReportsKeys { get; init; }

    /// <summary>Whether the client has set <c>CLIENT NO-TOUCH</c>: see <see cref="DataCommand.CountsAsUse"/>.</summary>
    public bool IsNoTouch { get; init; }

    /// <summary>
    /// The state of the slot on which the leader has run the batch's scripts. Replicas apply the batch only in that state. Null until the
    /// leader adds it, and in old entries.
    /// </summary>
    public ScriptGuard? Guard { get; init; }

    /// <summary>
    /// For reads that must be ordered with reads at other shards; otherwise null. With it, each command may have a slot of its own.
    /// </summary>
    public ReadStart? Start { get; init; }
}

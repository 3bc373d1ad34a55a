using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Decides what happens to a pipeline, an <c>EXEC</c> or a blocking pop when its request fails: when the shard's leader changes, when the
/// shard refuses the request, or when the shard runs only a part of it. <see cref="After"/> is the only table of these rules.
/// </summary>
/// <remarks>
/// <para>When a shard's leader changes (a failover):</para>
/// <list type="number">
/// <item>The gateway resends the sub-batch to the new leader with the same write ID, so the sub-batch takes effect once
/// (<c>Flotilla.Calls/WriteCall.cs</c>). The pipeline only sees a late answer. Its later commands wait, and so keep their order.</item>
/// <item>If no leader answers before the timeout, and nothing was written, the commands fail with <c>CLUSTERDOWN</c>. If the shard is
/// already known to be down, they fail at once.</item>
/// <item>If the sub-batch may have been written, its writes fail with <c>UNCERTAIN</c>, and its reads with <c>CLUSTERDOWN</c>.</item>
/// <item>In both cases the pipeline continues with its later commands.</item>
/// </list>
/// <para>
/// A request that this table sends again gets a new write ID. So a write is sent again only if it has certainly not been executed. For the
/// same reason, the connection may change an error's code to one that makes no library resend the pipeline (<c>CommandArrival</c>).
/// </para>
/// </remarks>
internal static class PipelineRetryPolicy
{
    /// <summary>The next step after a refusal. The first row that matches applies.</summary>
    public static NextStep After(RefusalKind refusal, in RefusedRequest request) => (request.SentAs, refusal) switch
    {
        (_, RefusalKind.None) => NextStep.Report,

        // Reads are safe to repeat. When each read is sent separately, it fails only if one of its own shards fails.
        (SentAs.SharedSpanningRead, _) when !request.IsWrite => NextStep.SendPlain,

        // The commands of a stretch are independent, so they must not fail because of each other, or of each other's shards.
        (SentAs.Stretch, RefusalKind.NotRun or RefusalKind.Invalid or RefusalKind.TooManyRecords) => NextStep.HalveSubBatch,
        (SentAs.Stretch, not RefusalKind.OutcomeUnknown) => NextStep.SendInTurn,

        // A leader change. The gateway has already retried until the timeout.
        (_, RefusalKind.NoLeader or RefusalKind.OutcomeUnknown) => NextStep.Report,

        // One command may have caused the refusal of a whole sub-batch. The other commands must not fail with it.
        (SentAs.SharedSubBatch, RefusalKind.TooManyRecords) => NextStep.HalveSubBatch,
        (SentAs.SharedSubBatch, RefusalKind.Invalid or RefusalKind.ListsTooMuch) => NextStep.SendAlone,
        (SentAs.SharedSubBatch, RefusalKind.Forbidden or RefusalKind.OverQuota) => NextStep.SendAlone,
        (SentAs.SharedSubBatch, RefusalKind.NoSpace) when request.MayFitWithoutGrowing => NextStep.SendAlone,
        (SentAs.SharedSubBatch, RefusalKind.NoSpace or RefusalKind.Busy or RefusalKind.ReplicaUnavailable)
            when request.NeedsLessThanSubBatch => NextStep.SendAgain,

        // The reply needs more memory than was reserved, or the leader does not know a script.
        (SentAs.SharedSubBatch or SentAs.OwnSubBatch, RefusalKind.NotRun) when request.IsFirstInRound => NextStep.SendWithLargestReply,
        (SentAs.SharedSubBatch or SentAs.OwnSubBatch, RefusalKind.NotRun) => NextStep.SendAgain,
        (SentAs.Transaction or SentAs.Pop, RefusalKind.NotRun) => NextStep.SendWithLargestReply,
        (SentAs.Spanning, RefusalKind.NotRun) => NextStep.SendPlain,
        (SentAs.WithLargestReply, RefusalKind.NotRun) => NextStep.SendAgain,

        // The shard's mode or format level allows only simpler requests.
        (SentAs.SharedSubBatch or SentAs.OwnSubBatch or SentAs.Spanning, RefusalKind.Unsupported)
            when request.HasPlainForm => NextStep.SendPlain,
        (SentAs.Plain, RefusalKind.Unsupported) => NextStep.SplitByKey,

        // A read that exceeds a limit may succeed in another form. A write stays atomic, and so fails.
        (SentAs.OwnSubBatch or SentAs.Spanning, RefusalKind.Invalid or RefusalKind.ListsTooMuch or RefusalKind.TooManyRecords)
            when request is { HasPlainForm: true, IsWrite: false } => NextStep.SendPlain,
        (SentAs.Plain, RefusalKind.Invalid) when request is { IsWrite: false, IsLeaderless: true } => NextStep.SplitByKey,
        (SentAs.Plain, RefusalKind.Invalid) when !request.IsWrite => NextStep.SendAsTransaction,
        (SentAs.Transaction, RefusalKind.ListsTooMuch) when request.CanListInScripts => NextStep.WrapInScripts,

        _ => NextStep.Report,
    };

    /// <summary>Classifies the result of a batch of Redis commands.</summary>
    public static RefusalKind RefusalOf(in CommandResult result) => result.ReasonOfBatch switch
    {
        Reason.NotRun => RefusalKind.NotRun,
        Reason.TooManyRecords => RefusalKind.TooManyRecords,
        Reason.OverQuota => RefusalKind.OverQuota,
        Reason.Busy => RefusalKind.Busy,
        _ when RedisBatch.ListsTooMuch(in result) => RefusalKind.ListsTooMuch,
        _ => RefusalOf(result.Code),
    };

    /// <summary>Classifies a result of which only the code is known.</summary>
    public static RefusalKind RefusalOf(ResultCode code) => code switch
    {
        ResultCode.Ok => RefusalKind.None,
        ResultCode.NoQuorum or ResultCode.NotLeader or ResultCode.NotOwner or ResultCode.SlotMoving => RefusalKind.NoLeader,
        ResultCode.Indeterminate or ResultCode.SessionExpired => RefusalKind.OutcomeUnknown,
        ResultCode.BadRequest or ResultCode.TooLarge => RefusalKind.Invalid,
        ResultCode.Forbidden => RefusalKind.Forbidden,
        ResultCode.NeedsUpgrade or ResultCode.UnsupportedInMode => RefusalKind.Unsupported,
        ResultCode.Overloaded => RefusalKind.NoSpace, // A shard with a log refuses with this code when memory or disk is short.
        ResultCode.ReplicaUnavailable => RefusalKind.ReplicaUnavailable,
        _ => RefusalKind.Other,
    };

    /// <summary>Whether a refusal is due to a limit of Flotilla. The slow log and <c>status</c> report such refusals.</summary>
    public static bool IsDueToLimit(this RefusalKind refusal) =>
        refusal is RefusalKind.Invalid or RefusalKind.ListsTooMuch or RefusalKind.TooManyRecords;
}

/// <summary>What to do with a command or a transaction after a refusal.</summary>
internal enum NextStep
{
    /// <summary>Do not retry. The client gets the result or the error.</summary>
    Report,

    /// <summary>Send the command again in the same way.</summary>
    SendAgain,

    /// <summary>Send the command again, and put at most half as many commands into a request.</summary>
    HalveSubBatch,

    /// <summary>Send the rest of the pipeline one slot at a time.</summary>
    SendInTurn,

    /// <summary>Send the command in a sub-batch of its own.</summary>
    SendAlone,

    /// <summary>Reserve memory for the largest possible reply, and send the request again with the text of its scripts.</summary>
    SendWithLargestReply,

    /// <summary>Send the command as one of the <see cref="PlainRequests"/>.</summary>
    SendPlain,

    /// <summary>Send a read with several keys as a transaction, which has higher limits. Report the error of any other read.</summary>
    SendAsTransaction,

    /// <summary>Replace the command by one command for each key, if the command allows that. Otherwise report the error.</summary>
    SplitByKey,

    /// <summary>Send the transaction again, with each command that lists its database wrapped in a script.</summary>
    WrapInScripts,
}

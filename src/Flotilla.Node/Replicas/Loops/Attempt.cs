using Flotilla.Calls;
using Flotilla.Machines.Sockets;
using Flotilla.Raft;
using Flotilla.Shards.Admission.Reads;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// One try of a client's request at a local replica, together with the place where its outcome goes. Retries are new attempts. The event
/// loop that takes an attempt completes it exactly once.
/// </summary>
internal abstract class Attempt(in ReplicaRequest request)
{
    /// <summary>About the memory that a request takes besides its key and value.</summary>
    private const int OverheadBytes = 128;

    private readonly ReplicaRequest _request = request;

    /// <summary>The request.</summary>
    public ref readonly ReplicaRequest Request => ref _request;

    /// <summary>The kind of request.</summary>
    public CallKind Kind { get; } = request switch
    {
        { Page: not null } => CallKind.Scan,
        { IsWrite: true } => CallKind.Command,
        _ => CallKind.Get,
    };

    /// <summary>Read-only Redis commands from a client of this process, which run in place of the request's command; or null.</summary>
    public RedisRead? Commands { get; init; }

    /// <summary>When the answer is due.</summary>
    public Instant Deadline { get; set; } = request.Deadline;

    /// <summary>
    /// When the replica received the attempt, for measuring its latency. <see cref="Instant.Never"/> for a blocking Redis command, whose
    /// wait says nothing about the node's speed.
    /// </summary>
    public Instant BeganAt { get; set; }

    /// <summary>The number of requests in this attempt. Only a <see cref="BatchAttempt"/> has several.</summary>
    public virtual int Count => 1;

    /// <summary>The bytes that this attempt counts against the inbox's limit.</summary>
    public long Cost
    {
        get
        {
            var bytes = 0L;
            for (var position = 0; position < Count; position++)
            {
                var command = CommandAt(position);
                bytes += OverheadBytes + command.Key.Length + command.Value.Length;
            }

            return bytes;
        }
    }

    /// <summary>The command of the request at this position in the attempt.</summary>
    public virtual Command CommandAt(int position) => _request.Command;

    /// <summary>Answers all requests of this attempt that have no answer yet.</summary>
    public abstract void Complete(in Outcome outcome);

    /// <summary>Answers the request at this position in the attempt.</summary>
    public virtual void Complete(int position, in Outcome outcome) => Complete(in outcome);

    /// <summary>Answers the attempt with an error code. Only writes and gets also receive the text.</summary>
    public void Fail(ResultCode code, string? detail = null) => Fail(Outcome.Of(code, detail));

    /// <summary>Answers the attempt with a refusal. A scan gets only its code.</summary>
    public void Fail(in Outcome refusal) =>
        Complete(Kind == CallKind.Scan ? new Outcome(default, new ScanPage(refusal.Code, [], More: false), default, null) : refusal);

    /// <summary>Answers a request whose loop has ended. Only a write may have taken effect.</summary>
    public void Abandon() => Fail(Kind == CallKind.Command ? ResultCode.Indeterminate : ResultCode.NoQuorum);

    /// <summary>The text for a failure that the replica has not explained; null if the code says enough.</summary>
    protected string? DetailOf(ResultCode code) => code switch
    {
        ResultCode.Overloaded => "the shard has no capacity for more requests, or for their stored results; nothing was written",
        ResultCode.Indeterminate when Request.Command.WriteIdentity is WriteIdentity.ByRegister or WriteIdentity.SameWrite =>
            "the write may be on some replicas, but time ran out, or its epoch ended, before it was known to be on a majority; "
            + "it may still take effect",
        ResultCode.Indeterminate =>
            "the write is in the leader's log, but leadership was lost or time ran out before it was known to be committed; "
            + "it may still take effect",
        _ => null,
    };
}

/// <summary>An attempt that this process's own gateway (its entry point for client requests) makes and awaits.</summary>
/// <param name="request">The request.</param>
/// <param name="leader">The shard's leader as the gateway knows it, for the outcome.</param>
internal sealed class LocalAttempt(in ReplicaRequest request, NodeId leader = default) : Attempt(in request)
{
    public const string TooManyValues = "too many long values are under way here; read fewer at once";

    private readonly Completion<Outcome> _outcome = new();

    /// <summary>The outcome; await it once.</summary>
    public ValueTask<Outcome> Outcome => _outcome.Result;

    /// <inheritdoc/>
    public override void Complete(in Outcome outcome)
    {
        // A value that was copied for this get must fit into the memory limit of the get's batch.
        var hasCopiedValue = Kind == CallKind.Get && outcome.OwnsValue;
        if (hasCopiedValue && Request.TryHold is { } tryReserveMemory && !tryReserveMemory(outcome.Result.Value.Length))
        {
            _outcome.Set(Calls.Outcome.Of(ResultCode.Overloaded, TooManyValues, leader));
            return;
        }

        _outcome.Set(outcome with { Leader = leader, Detail = outcome.Detail ?? DetailOf(outcome.Result.Code) });
    }
}

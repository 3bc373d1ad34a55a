using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>
/// One call of <see cref="FlotillaClient.BatchAsync"/>: sends the commands, and retries those without a final result until the timeout.
/// </summary>
/// <remarks>
/// <para>A request has one idempotency key, and each of its writes is identified by that key and its position. If the whole answer is
/// lost, <see cref="RequestSender"/> retries the request. If the answer says that single writes are in doubt (their outcome is unknown),
/// this class retries them under the same key, at the same positions.</para>
/// <para>A command that was refused for now had no effect. It is sent again under a new key.</para>
/// <para>Commands of one key keep their order. A write is not retried after a later write of the same key has taken effect,
/// except for increments, whose order does not matter. A get behind a retried write is read again.</para>
/// <para>Shards in the modes quorum and async only accept idempotency keys that they have issued, one for each write. So there
/// puts and deletes are sent one by one, unless <see cref="FlotillaClientOptions.ExactlyOnce"/> is off.</para>
/// </remarks>
internal sealed class BatchCall(
    FlotillaClient client,
    RequestSender sender,
    FlotillaClientOptions options,
    IReadOnlyList<BatchCommand> commands,
    bool stale,
    CancellationToken cancel)
{
    private const int MaxConcurrentSingles = 64;

    // An attempt with less time would hardly get an answer.
    private static readonly TimeSpan ShortestAttempt = TimeSpan.FromMilliseconds(100);

    private readonly BatchResult[] _results = new BatchResult[commands.Count];
    private readonly int[] _slots = [.. commands.Select(static command => KeySlot.Of(command.Key.Span))];

    /// <summary>When the call began, as a timestamp of the client's clock.</summary>
    public long Started { get; init; } = options.TimeProvider.GetTimestamp();

    /// <summary>
    /// Called once with the result of each command. Null means that the command had no effect and must be sent alone. If this is
    /// set, the commands belong to independent callers: their order is free, and none waits for another.
    /// </summary>
    public Action<int, BatchResult?>? OnEnded { get; init; }

    /// <summary>Sends the batch and returns the results.</summary>
    public async Task<IReadOnlyList<BatchResult>> RunAsync()
    {
        cancel.ThrowIfCancellationRequested();
        var all = Enumerable.Range(0, commands.Count).ToArray();
        IEnumerable<int[]> requests = [all];
        if (all.Length > 1)
        {
            requests = OnEnded is null ? await ByLeaderAsync(all) : await ByShardAsync(all);
        }

        await Task.WhenAll(requests.Select(indexes => SendAsync(indexes, options.DirectRouting)));
        if (OnEnded is null && Array.Exists(all, MustBeSentAlone))
        {
            await SendSinglyAsync(all);
        }

        return _results;
    }

    private TimeSpan TimeLeft => options.Timeout - options.TimeProvider.GetElapsedTime(Started);

    // Makes one request for each shard. A node answers a batch only when its slowest shard has, which must not delay independent callers.
    private async ValueTask<IEnumerable<int[]>> ByShardAsync(int[] all)
    {
        await sender.Nodes.LearnShardsAsync();
        var routing = sender.Nodes.Routing;
        return all.GroupBy(index => routing.ShardOf(_slots[index])).Select(static indexes => indexes.ToArray());
    }

    // Makes one request for each leader. All commands of a shard stay in one request, so that the commands of a key keep their order.
    private async ValueTask<IEnumerable<int[]>> ByLeaderAsync(int[] all)
    {
        if (!options.DirectRouting)
        {
            return [all];
        }

        await sender.Nodes.LearnLeadersAsync().WaitAsync(cancel);
        var routing = sender.Nodes.Routing;
        var requestOfShard = new Dictionary<int, List<int>>();
        var requestOfLeader = new Dictionary<string, List<int>>(StringComparer.Ordinal);
        foreach (var index in all)
        {
            var slot = _slots[index];
            var shard = routing.ShardOf(slot);
            if (!requestOfShard.TryGetValue(shard, out var indexes))
            {
                var leader = routing.LeaderOf(slot)?.ToString() ?? "";
                if (!requestOfLeader.TryGetValue(leader, out indexes))
                {
                    indexes = [];
                    requestOfLeader.Add(leader, indexes);
                }

                requestOfShard.Add(shard, indexes);
            }

            indexes.Add(index);
        }

        return requestOfLeader.Values.Select(static indexes => indexes.ToArray());
    }

    // Each round sends the commands under a new idempotency key. The next round has those that were refused for now.
    private async Task SendAsync(int[] indexes, bool direct)
    {
        for (var round = 0; indexes.Length > 0; round++)
        {
            var request = sender.Named(new KvRequest
            {
                Method = "POST",
                Path = "/batch",
                Key = direct && round == 0 ? commands[indexes[0]].Key : default,
                Slots = Array.ConvertAll(indexes, index => _slots[index]),
                IsBatch = true,
                ContentType = KvRequest.Json,
                Stale = stale,
                IsRepeatable = Array.TrueForAll(indexes, index => commands[index].Op == BatchOp.Get),
            });
            var isAnswered = await SendOneRequestAsync(request, indexes, indexes);

            // Within the round, repeat the writes that are in doubt. The key stays the same, so that none takes effect twice.
            for (var retries = 0; isAnswered && request.IdempotencyKey is not null; retries++)
            {
                var inDoubt = SelectForRetry(indexes, CallOutcome.Unknown);
                if (inDoubt.Length == 0)
                {
                    break;
                }

                if (!await TryPauseAsync(retries, ShortestAttempt))
                {
                    ReportResults(inDoubt, isAnswered);
                    return;
                }

                request = request with { IsRetry = true };
                isAnswered = await SendOneRequestAsync(request, indexes, inDoubt);
            }

            if (!isAnswered)
            {
                return;
            }

            if (direct && Array.Exists(indexes, index => _results[index].Error?.Code is "not_leader"))
            {
                sender.Nodes.Refresh();
            }

            indexes = SelectForRetry(indexes, CallOutcome.Unavailable);
            var leastForAttempt = request.IsRepeatable ? ShortestAttempt : RequestRetryPolicy.LeastForAnswer(options);
            if (OnEnded is not null || indexes.Length == 0)
            {
                return; // Independent callers retry their refused commands alone.
            }

            if (!await TryPauseAsync(round, leastForAttempt))
            {
                return;
            }
        }
    }

    /// <summary>
    /// Selects the commands with this outcome that may be sent again, and the gets behind them, which must be read again.
    /// </summary>
    private int[] SelectForRetry(int[] indexes, CallOutcome outcome)
    {
        if (OnEnded is not null || !Array.Exists(indexes, HasOutcome))
        {
            return Array.FindAll(indexes, HasOutcome);
        }

        // Go backwards, and remember for each key the later writes that may have taken effect: the overtakers. A command that has been
        // overtaken is not retried, unless it and all its overtakers are increments. Overtakers of mixed kinds are recorded as Put.
        var again = new HashSet<int>();
        var overtakers = new Dictionary<string, BatchOp>(StringComparer.Ordinal);
        foreach (var index in indexes.Reverse())
        {
            var op = commands[index].Op;
            var key = KeyOf(index);
            if (HasOutcome(index))
            {
                var isOvertaken = overtakers.TryGetValue(key, out var overtaker);
                var areAllIncrements = op == BatchOp.Increment && overtaker == BatchOp.Increment;
                if (!isOvertaken || areAllIncrements)
                {
                    again.Add(index);
                }
            }
            else if (op != BatchOp.Get && _results[index].Outcome is CallOutcome.Ok or CallOutcome.NotFound or CallOutcome.Unknown)
            {
                var isMixed = overtakers.GetValueOrDefault(key, op) != op;
                overtakers[key] = isMixed ? BatchOp.Put : op;
            }
        }

        // Go forwards, and add the gets that follow a retried write of their key.
        var written = new HashSet<string>(StringComparer.Ordinal);
        foreach (var index in indexes)
        {
            if (commands[index].Op != BatchOp.Get && again.Contains(index))
            {
                written.Add(KeyOf(index));
            }
            else if (commands[index].Op == BatchOp.Get && written.Contains(KeyOf(index)))
            {
                again.Add(index);
            }
        }

        return Array.FindAll(indexes, again.Contains);

        bool HasOutcome(int index) => outcome == CallOutcome.Unknown ? IsInDoubt(index) : IsRefusedForNow(index);
    }

    /// <summary>
    /// Sends one request for the commands at <paramref name="indexes"/>, and stores the results. Only the <paramref name="wanted"/> ones
    /// are executed; the others just keep their positions. False if there was no answer in time, or the whole request was refused.
    /// </summary>
    private async Task<bool> SendOneRequestAsync(KvRequest request, int[] indexes, int[] wanted)
    {
        using var body = new PooledBuffer();
        BatchJson.Write(body, commands, indexes, wanted);
        CallOutcome outcome;
        CallError? error;
        try
        {
            (outcome, error) = await sender.SendAsync(
                request with { Body = body.Written },
                response =>
                {
                    var logTimeMs = BatchJson.Read(response.Body.Span, indexes, _results);
                    if (logTimeMs > 0)
                    {
                        sender.LearnTime(logTimeMs);
                    }

                    return (CallOutcome.Ok, (CallError?)null);
                },
                static (outcome, error, _) => (outcome, error),
                cancel,
                Started);
        }
        catch (OperationCanceledException)
        {
            (outcome, error) = (CallOutcome.Unavailable, new CallError("interrupted", "interrupted before it was sent", 0));
        }

        foreach (var index in wanted)
        {
            // If this request got no answer (status 0), an error from an earlier answer tells the caller more, so it is kept.
            var mayKeepError = error is { Status: 0, Code: not "interrupted" } && (request.IsRetry || outcome == CallOutcome.Unavailable);
            var reason = mayKeepError && _results[index].Error is { Status: > 0 } earlier ? earlier : error;
            var result = error is null ? _results[index] : new BatchResult(outcome, default, null, reason);

            // If a retry is refused, the attempt before may still have been executed. A read has no effect, so it is never in doubt.
            _results[index] = (result.Outcome, commands[index].Op) switch
            {
                (CallOutcome.Unknown, BatchOp.Get) => result with { Outcome = CallOutcome.Unavailable },
                (CallOutcome.Unavailable, not BatchOp.Get) when request.IsRetry => result with { Outcome = CallOutcome.Unknown },
                _ => result,
            };
        }

        var isAnswered = error is null;
        var ended = isAnswered && request.IdempotencyKey is not null ? Array.FindAll(wanted, index => !IsInDoubt(index)) : wanted;
        ReportResults(ended, isAnswered);
        return isAnswered;
    }

    // Passes results to OnEnded, if it is set.
    private void ReportResults(int[] indexes, bool isAnswered)
    {
        if (OnEnded is null)
        {
            return;
        }

        foreach (var index in indexes)
        {
            // A command that was refused for now is retried alone. Without an answer the timeout has passed, so its result is final.
            var isRefusedForNow = isAnswered && IsRefusedForNow(index);
            OnEnded(index, isRefusedForNow || MustBeSentAlone(index) ? null : _results[index]);
        }
    }

    private async Task SendSinglyAsync(int[] all)
    {
        // The gets of the same keys are sent again too, because the batch answered them without the writes that it had refused.
        var keys = all.Where(MustBeSentAlone).Select(KeyOf).ToHashSet(StringComparer.Ordinal);
        var ofKeys = all.Where(index => keys.Contains(KeyOf(index))
            && (commands[index].Op == BatchOp.Get || MustBeSentAlone(index))).GroupBy(KeyOf, StringComparer.Ordinal);
        await Parallel.ForEachAsync(ofKeys, new ParallelOptions { MaxDegreeOfParallelism = MaxConcurrentSingles }, async (indexes, _) =>
        {
            foreach (var index in indexes)
            {
                try
                {
                    _results[index] = await client.SendAsync(commands[index], stale, Started, cancel);
                }
                catch (OperationCanceledException)
                {
                    _results[index] = new BatchResult(
                        CallOutcome.Unavailable, default, null, new CallError("interrupted", "interrupted before it was sent", 0));
                }
            }
        });
    }

    private bool IsInDoubt(int index) => _results[index] is { Outcome: CallOutcome.Unknown, Error: not { IsForgotten: true } };

    private bool IsRefusedForNow(int index) =>
        _results[index].Outcome == CallOutcome.Unavailable && !options.GivesUpAt(_results[index].Error);

    // Whether the batch has refused a command that can succeed as a request of its own.
    private bool MustBeSentAlone(int index) => _results[index] is { Outcome: not CallOutcome.Unknown, Error.Code: { } code } && code switch
    {
        // In the modes quorum and async, an unconditional put or delete needs an idempotency key that the shard has issued.
        "unsupported_in_mode" => options.ExactlyOnce
            && commands[index].Op is BatchOp.Put or BatchOp.Delete
            && commands[index].Options is null or { IfVersion: null, IfAbsent: false, KeepExpiry: false },

        // A single invalid command makes the server refuse the whole batch, and must not affect other callers.
        "bad_request" or "too_large" or "forbidden" => OnEnded is not null,
        _ => false,
    };

    // Latin-1 maps each byte to one character.
    private string KeyOf(int index) => Encoding.Latin1.GetString(commands[index].Key.Span);

    // Waits before a retry. Returns false at once if the call is cancelled, or if too little time would be left for the retry.
    private async Task<bool> TryPauseAsync(int round, TimeSpan leastForAttempt)
    {
        var pause = RequestRetryPolicy.Backoff(round, options.TimeProvider.Jitter());
        if (pause + leastForAttempt >= TimeLeft || cancel.IsCancellationRequested)
        {
            return false;
        }

        await Task.Delay(pause, options.TimeProvider, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return true;
    }
}

using System.Collections.Concurrent;

namespace Flotilla.Client;

/// <summary>
/// Combines concurrent calls (<see cref="FlotillaClientOptions.AutoBatch"/>). A call is sent immediately if no other call for its shard is
/// in flight. Later calls are queued, and sent as one batch when the response arrives or the batch is full. A turn is the time for which
/// one request of a queue is in flight (<see cref="WaitingCalls"/>). Thread-safe.
/// </summary>
internal sealed class AutoBatcher : IDisposable
{
    // Longer commands are not batched: waiting calls are copied, and a batch saves little for long values.
    private const int MaxCommandBytes = 16 << 10;

    // Reads are batched separately, because a batch with writes waits for the disk.
    private readonly ConcurrentDictionary<(int Shard, bool IsRead), WaitingCalls> _queues = new();
    private readonly FlotillaClient _client;
    private readonly RequestSender _sender;
    private readonly FlotillaClientOptions _options;

    /// <summary>Creates a batcher for one client.</summary>
    public AutoBatcher(FlotillaClient client, RequestSender sender, FlotillaClientOptions options) =>
        (_client, _sender, _options) = (client, sender, options);

    /// <summary>Sends one call, alone or in a batch.</summary>
    public ValueTask<BatchResult> SendAsync(in BatchCommand command, CancellationToken cancel)
    {
        var started = _options.TimeProvider.GetTimestamp();
        if (command.Key.Length + command.Value.Length > MaxCommandBytes || _sender.MustRequestKey(command))
        {
            return _client.SendAsync(command, stale: false, started, cancel);
        }

        if (cancel.IsCancellationRequested)
        {
            return ValueTask.FromException<BatchResult>(new OperationCanceledException(cancel));
        }

        var shard = _sender.Nodes.Routing.ShardOf(KeySlot.Of(command.Key.Span));
        var waiting = _queues.GetOrAdd(
            (shard, IsRead: command.Op == BatchOp.Get),
            static (_, batcher) => new WaitingCalls(batcher._options.TimeProvider, batcher.SendInBackground),
            this);
        var call = waiting.Add(command, started, out var turn, cancel);
        if (call is null)
        {
            // Nothing is in flight for this shard, so the command was not queued.
            return SendAtOnceAsync(command, waiting, turn, started, cancel);
        }

        return cancel.CanBeCanceled ? WaitAsync(call, cancel) : new(call.Task);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        foreach (var queue in _queues.Values)
        {
            queue.Dispose();
        }
    }

    private static async ValueTask<BatchResult> WaitAsync(WaitingCall call, CancellationToken cancel)
    {
        using var registration = cancel.UnsafeRegister(static call => ((WaitingCall)call!).Interrupt(), call);
        return await call.Task;
    }

    private async ValueTask<BatchResult> SendAtOnceAsync(
        BatchCommand command, WaitingCalls waiting, int turn, long started, CancellationToken cancel)
    {
        try
        {
            return await _client.SendAsync(command, stale: false, started, cancel);
        }
        finally
        {
            waiting.EndTurn(turn);
        }
    }

    // Runs on the thread pool, because the caller whose answer ends the turn may continue on this thread for long.
    private void SendInBackground(WaitingCalls waiting, int turn, WaitingCall[] calls) =>
        _ = Task.Run(() => SendAsync(waiting, turn, calls));

    /// <summary>Sends calls as one batch, and ends their turn when all have been answered.</summary>
    private async Task SendAsync(WaitingCalls waiting, int turn, WaitingCall[] calls)
    {
        using var abandoned = AbandonedBatch.Watch(calls);
        try
        {
            var commands = Array.ConvertAll(calls, static call => call.Command);
            var callsWithoutResult = calls.Length;
            _ = await new BatchCall(_client, _sender, _options, commands, stale: false, abandoned?.Token ?? default)
            {
                Started = calls[0].Started,
                OnEnded = OnCallEnded,
            }.RunAsync();

            void OnCallEnded(int index, BatchResult? result)
            {
                if (result is null)
                {
                    _ = SendAloneAsync(calls[index]);
                }
                else
                {
                    calls[index].End(result.Value);
                }

                if (Interlocked.Decrement(ref callsWithoutResult) == 0)
                {
                    waiting.EndTurn(turn);
                }
            }
        }
        catch (Exception failure)
        {
            // A single call would have thrown the same exception.
            foreach (var call in calls)
            {
                call.Fail(failure);
            }

            waiting.EndTurn(turn);
        }
    }

    /// <summary>Sends a call alone, because its batch did not execute it.</summary>
    private async Task SendAloneAsync(WaitingCall call)
    {
        try
        {
            if (!call.Task.IsCompleted)
            {
                call.End(await _client.SendAsync(call.Command, stale: false, call.Started, call.Caller));
            }
        }
        catch (Exception failure)
        {
            call.Fail(failure);
        }
    }
}

using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <content>Commands that wait for elements. In a transaction or a script they do not come here, and do not wait.</content>
internal sealed partial class RedisClient
{
    /// <summary>The approximate number of copies of a waiting command in memory.</summary>
    private const int CopiesOfCommand = 4;

    private volatile BlockedCall? _blocked;
    private volatile bool _abortsAfterPop;

    /// <summary>Unblocks the client. False if it is not waiting in a blocking command. Any thread may call this.</summary>
    public bool TryUnblock(Unblocking reason) => _blocked?.TryEnd(reason) == true;

    /// <summary>Closes the connection, but first sends the reply of a blocking command that has begun to pop. Any thread.</summary>
    public void AbortAfterPop()
    {
        _abortsAfterPop = true;
        Interlocked.MemoryBarrier();
        if (_blocked?.TryEnd(Unblocking.HangUp) != false)
        {
            Abort();
        }
    }

    /// <summary>Releases the memory that <see cref="TryHold"/> has reserved.</summary>
    public void ReleaseMemory() => _permit.Release();

    /// <summary>Waits until one of two tasks ends, the client sends something or hangs up, or a published message was sent to it.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task ListenAsync(Task first, Task second)
    {
        await _stream.ReceiveAheadAsync(Subscriptions.Count > 0 ? [first, second, Subscriptions.Arrival] : [first, second]);
        if (Subscriptions.Count > 0)
        {
            await Subscriptions.SendAsync();
        }
    }

    /// <summary>Waits, and receives meanwhile: the portable poller notices that a client has left only when its bytes are read.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async Task PauseAsync(int ms)
    {
        var pause = Machine.Current.Delay(ms);
        while (!pause.IsCompleted && !HasEnded)
        {
            await _stream.ReceiveAheadAsync([pause]);
        }
    }

    // False if the command does not wait, or is invalid. It is then handled like any other command.
    private async ValueTask<bool> TryRunBlockingAsync(RedisCommand entry, RespCommand command)
    {
        var arguments = DataRequests.ArgumentsOf(command);
        if (SlotOf(entry, command) is null
            || BlockingCommand.Of(entry.Data!, arguments, Machine.Current.GetUtcNow().ToUnixTimeMilliseconds()) is not { } blocking)
        {
            return false;
        }

        await FinishPipelineAsync();
        await FlushAsync();
        _stream.KeptBytes = Transaction.Bytes + (CopiesOfCommand * command.Bytes);
        var refusal = command.Bytes > WaitMessage.MaxCommandBytes
            ? $"ERR a blocking command may have at most {WaitMessage.MaxCommandBytes} bytes"
            : _stream.TryHold() ? null
            : $"OOM {RedisErrors.NoMemory}";
        await (refusal is null ? BlockAsync(entry, new(this, arguments, blocking.TimeoutMs)) : RunAloneAsync(entry, command, refusal));
        return true;
    }

    private async ValueTask BlockAsync(RedisCommand entry, BlockedCall call)
    {
        BeginReply(entry);
        _server.Intake.Pause();
        try
        {
            await (_blocked = call).RunAsync();
        }
        finally
        {
            _server.Intake.Resume();
        }

        Meter.Begin(); // As in Redis, time spent blocked does not count as latency.
        Trace.Begin(Meter.Arrived);
        EndReply();
        Meter.End();
        await FlushAsync(Subscriptions.Count > 0 ? 1 : FlushBytes);
        _blocked = null;
        Interlocked.MemoryBarrier();
        IsLeaving |= _abortsAfterPop;
    }
}

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// The inputs that wait for one shard loop: many writers, one reader. Writers fill a list under a short lock, and the reader swaps
/// it for an empty one. So a batch costs the reader one lock, whatever its size.
/// </summary>
/// <remarks>
/// Client requests, Raft messages and register messages (the replication of the modes quorum and async) have separate limits. Otherwise an
/// overload of clients could displace Raft messages, and the shard would lose its leader.
/// </remarks>
/// <param name="calls">The limit for client requests.</param>
/// <param name="messages">The limit for Raft messages.</param>
/// <param name="registers">The limit for register messages.</param>
/// <param name="wake">Wakes the reader.</param>
internal sealed class Inbox(InboxBound calls, InboxBound messages, InboxBound registers, Action wake)
{
    private readonly Lock _gate = new();
    private LoopInput[] _filling = new LoopInput[256];
    private LoopInput[] _drained = new LoopInput[256];
    private int _drainedCount;
    private Waiting _calls;
    private Waiting _messages;
    private Waiting _registers;
    private int _count;
    private volatile bool _needsStep;
    private bool _defersWrites;
    private bool _closed;

    /// <summary>No input waits, except deferred ones. An input that another thread adds meanwhile is followed by a wake.</summary>
    public bool IsEmpty => !_needsStep;

    /// <summary>The number of waiting requests.</summary>
    public int Requests
    {
        get
        {
            lock (_gate)
            {
                return _calls.Items;
            }
        }
    }

    /// <summary>Adds client requests, unless too many wait or the loop has ended. The caller wakes the reader.</summary>
    public Posted TryPostCall(in LoopInput input, long bytes, int requests = 1, bool isWrite = false) =>
        TryPost(input, ref _calls, calls, bytes, requests, isWrite);

    /// <summary>Adds a Raft message; see <see cref="TryPostCall"/>.</summary>
    public Posted TryPostMessage(in LoopInput input, int bytes) => TryPost(input, ref _messages, messages, bytes);

    /// <summary>Adds a register message; see <see cref="TryPostCall"/>.</summary>
    public Posted TryPostRegister(in LoopInput input, int bytes) => TryPost(input, ref _registers, registers, bytes);

    /// <summary>
    /// Adds inputs that must not be lost, such as the results of disk work, and wakes the reader. These inputs need no limit, because the
    /// work that causes them is limited. False if the loop has ended.
    /// </summary>
    public bool Post(params ReadOnlySpan<LoopInput> inputs)
    {
        lock (_gate)
        {
            if (_closed)
            {
                return false;
            }

            foreach (ref readonly var input in inputs)
            {
                Append(input);
                _needsStep = true;
            }
        }

        wake();
        return true;
    }

    /// <summary>
    /// Adds inputs that are not worth a step of their own. The reader takes them in its next step, before all later inputs and timers.
    /// </summary>
    public void PostDeferred(ReadOnlySpan<LoopInput> inputs)
    {
        lock (_gate)
        {
            foreach (ref readonly var input in _closed ? [] : inputs)
            {
                Append(input);
            }
        }
    }

    /// <summary>
    /// Until the next <see cref="Take"/>, a few writes of clients cause no step, so that they share the next log entry. Only for the
    /// reader, and only if another input is sure to follow soon.
    /// </summary>
    public void DeferWrites()
    {
        lock (_gate)
        {
            _defersWrites = true;
        }
    }

    /// <summary>Wakes the reader, unless only deferred inputs wait.</summary>
    public void WakeReader()
    {
        if (_needsStep)
        {
            wake();
        }
    }

    /// <summary>Returns all inputs in order. Only for the reader; the span is valid until <see cref="Release"/>.</summary>
    public ReadOnlySpan<LoopInput> Take()
    {
        Release();
        lock (_gate)
        {
            (_filling, _drained) = (_drained, _filling);
            _drainedCount = _count;
            ResetCounts();
            return _drained.AsSpan(0, _drainedCount);
        }
    }

    /// <summary>Forgets the inputs that were taken, so that their memory can be freed.</summary>
    public void Release()
    {
        Array.Clear(_drained, 0, _drainedCount);
        _drainedCount = 0;
    }

    /// <summary>Refuses all later inputs, and returns those that still wait.</summary>
    public LoopInput[] Close()
    {
        lock (_gate)
        {
            _closed = true;
            var remaining = _filling.AsSpan(0, _count).ToArray();
            ResetCounts();
            return remaining;
        }
    }

    private Posted TryPost(in LoopInput input, ref Waiting waiting, InboxBound bound, long bytes, int items = 1, bool isWrite = false)
    {
        lock (_gate)
        {
            if (_closed)
            {
                return Posted.Closed;
            }

            // If no input of its kind waits, one is accepted whatever its size.
            var exceedsBytes = waiting.Items > 0 && waiting.Bytes + bytes > bound.MaxBytes;
            if (waiting.Items >= bound.MaxItems || exceedsBytes)
            {
                return Posted.Full;
            }

            waiting = new Waiting(waiting.Items + items, waiting.Bytes + bytes);
            var isDeferred = isWrite && _defersWrites && waiting.Items < RequestGathering.EnoughRequests;
            Append(input);
            _needsStep |= !isDeferred;
            return Posted.Taken;
        }
    }

    private void ResetCounts()
    {
        _count = 0;
        _needsStep = false;
        _defersWrites = false;
        _calls = default;
        _messages = default;
        _registers = default;
    }

    private void Append(in LoopInput input)
    {
        if (_count == _filling.Length)
        {
            Array.Resize(ref _filling, _filling.Length * 2);
        }

        _filling[_count++] = input;
    }

    private readonly record struct Waiting(int Items, long Bytes);
}

/// <summary>The limit for one kind of input.</summary>
/// <param name="MaxItems">The maximum number of waiting inputs.</param>
/// <param name="MaxBytes">Their maximum total size. If none is waiting, one is accepted whatever its size.</param>
internal readonly record struct InboxBound(int MaxItems, long MaxBytes);

/// <summary>The result of adding an input that may be refused.</summary>
internal enum Posted : byte
{
    /// <summary>The input waits for the loop.</summary>
    Taken,

    /// <summary>Too many inputs of its kind wait, so it was not added.</summary>
    Full,

    /// <summary>The loop has ended, so neither this input nor a later one is added.</summary>
    Closed,
}

namespace Flotilla.Client;

/// <summary>
/// Combines concurrent calls into batches, in the manner of Nagle's algorithm: a call is sent at once if nothing is in flight, and
/// otherwise waits in this queue. Thread-safe.
/// <para>The time for which a request is in flight is a turn, and turns are numbered. A turn ends when a request of that turn is answered,
/// or after <see cref="LongestWaitMs"/>. All waiting calls are then sent, which begins the next turn.</para>
/// </summary>
internal sealed class WaitingCalls : IDisposable
{
    private const int MaxBatchCalls = 1000;
    private const int MaxBatchBytes = 1 << 20;

    // If a batch waits for a dead leader, the calls behind it must not lose their time too.
    private const int LongestWaitMs = 50;

    // Once this many calls wait, they are sent early, before the turn ends. That keeps the node busy while earlier calls wait for its disk.
    private const int FullBatch = 64;
    private const int MaxEarlyBatches = 3;

    private readonly Lock _gate = new();
    private readonly Queue<WaitingCall> _calls = new();
    private readonly Action<WaitingCalls, int, WaitingCall[]> _send;
    private readonly GuardedTimer _turnTimer;
    private bool _isTimerSet;
    private bool _isBusy;
    private int _turn;
    private int _earlyBatches; // The batches that were sent early during this turn.

    /// <summary>Creates an empty queue.</summary>
    /// <param name="time">The clock.</param>
    /// <param name="send">Sends a batch of a turn, and ends the turn when the batch is answered.</param>
    public WaitingCalls(TimeProvider time, Action<WaitingCalls, int, WaitingCall[]> send)
    {
        _send = send;
        _turnTimer = new GuardedTimer(EndLateTurn, time);
    }

    /// <summary>Adds a call. Returns null if no other call is under way: the caller then sends this one at once.</summary>
    /// <param name="command">The command of the call.</param>
    /// <param name="started">When the call began, as a timestamp of the client's clock.</param>
    /// <param name="turn">The turn to end when a call that is sent at once is answered.</param>
    /// <param name="caller">The caller's token.</param>
    public WaitingCall? Add(in BatchCommand command, long started, out int turn, CancellationToken caller)
    {
        WaitingCall call;
        WaitingCall[] batch = [];
        lock (_gate)
        {
            turn = _turn;
            if (!_isBusy)
            {
                _isBusy = true;
                return null;
            }

            call = new WaitingCall(command.Copied(), started, caller);
            _calls.Enqueue(call);
            StartTimer();
            if (_calls.Count >= FullBatch && _earlyBatches < MaxEarlyBatches)
            {
                batch = TakeBatch();
                _earlyBatches++;
            }
        }

        if (batch.Length > 0)
        {
            _send(this, turn - 1, batch); // An early batch gets the number of a past turn, so that its answer ends no turn.
        }

        return call;
    }

    /// <summary>Ends a turn, and sends the waiting calls. Does nothing if the turn has already ended.</summary>
    public void EndTurn(int turn)
    {
        var batches = new List<WaitingCall[]>();
        lock (_gate)
        {
            if (turn != _turn)
            {
                return;
            }

            _turn++;
            turn = _turn;
            _earlyBatches = 0;
            while (TakeBatch() is { Length: > 0 } batch)
            {
                batches.Add(batch);
            }

            _isBusy = batches.Count > 0;
        }

        foreach (var batch in batches)
        {
            _send(this, turn, batch);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _turnTimer.Dispose();

    // All turns share one timer, because restarting it for each turn would be too expensive. So the timer may end a newer turn before
    // that turn's time is over, which only sends the waiting calls sooner.
    private void EndLateTurn()
    {
        int turn;
        lock (_gate)
        {
            _isTimerSet = false;
            turn = _turn;
        }

        EndTurn(turn);
    }

    private WaitingCall[] TakeBatch()
    {
        var batch = new List<WaitingCall>();
        var bytes = 0;
        while (bytes < MaxBatchBytes && batch.Count < MaxBatchCalls && _calls.TryDequeue(out var call))
        {
            if (call.TryTake())
            {
                batch.Add(call);
                bytes += call.Command.Key.Length + call.Command.Value.Length;
            }
        }

        return [.. batch];
    }

    private void StartTimer()
    {
        if (!_isTimerSet)
        {
            _isTimerSet = true;
            _turnTimer.Change(LongestWaitMs, Timeout.Infinite);
        }
    }
}

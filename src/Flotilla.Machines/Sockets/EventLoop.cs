namespace Flotilla.Machines.Sockets;

/// <summary>
/// An event loop: one thread that waits for many sockets, runs the tasks that await them, and runs its <see cref="ILoopWork"/>. One
/// iteration is a <i>pass</i>, a <i>turn</i> is one queued continuation of a task, and the <i>step</i> is the one call of
/// <see cref="ILoopWork.Step"/> in each pass.
/// <para>All that arrives during one pass is handled together in the next, with one step, one network frame for each other node, and
/// one disk sync. Code that runs here must not block (docs/internals/loop.md). Thread-safe.</para>
/// </summary>
/// <remarks>
/// A task stays on the loop while it awaits a <see cref="LoopSocket"/> or a <see cref="Completion{T}"/>. After awaiting anything else, the
/// task continues on the thread pool, where slow work belongs. It returns to the loop when it next waits for its socket.
/// A subclass calls <see cref="Enter"/>,
/// <see cref="Pass"/> and <see cref="Leave"/> again and again, and waits for <see cref="WaitMs"/> in between.
/// </remarks>
public abstract class EventLoop : IDisposable
{
    /// <summary>Clients get 3 ms at a time. The remaining ones stay queued, so a large number of clients delays no heartbeat.</summary>
    private const long ClientSliceNs = 3_000_000;

    [ThreadStatic]
    private static EventLoop? _current;

    private readonly Lock _gate = new();
    private readonly Machine _machine = Machine.Current;

    // The ready turns by priority: streams of other nodes, clients that send little at a time, and all other clients. Only the loop's
    // thread uses these queues and _deferredSends. Other threads add their turns to _posted, under the lock.
    private readonly Queue<Turn> _urgent = new();
    private readonly Queue<Turn> _light = new();
    private readonly Queue<Turn> _normal = new();
    private readonly List<Action> _deferredSends = [];
    private readonly List<Turn> _posted = [];

    private Action? _diskWork;
    private long _lastSocketNumber;
    private long _workedNs;
    private long _passBegan;
    private bool _isSending;
    private bool _isClosed;

    /// <summary>The loop whose thread this is, or null.</summary>
    public static EventLoop? Current => _current;

    /// <summary>The loop's position in its <see cref="EventLoops"/>, starting at 0.</summary>
    public int Number { get; internal set; }

    /// <summary>What the loop steps in each pass; null for nothing. Only for the loop's thread: see <see cref="Post"/>.</summary>
    public ILoopWork? Work { get; set; }

    /// <summary>The time of all passes so far, without waits for the disk.</summary>
    public TimeSpan Worked => _machine.GetElapsedTime(0, Volatile.Read(ref _workedNs));

    /// <summary>The time since the last pass began. Only for the loop's thread.</summary>
    public TimeSpan SincePassBegan => _machine.GetElapsedTime(_passBegan);

    /// <summary>
    /// On a loop's thread, defers <paramref name="send"/> until after the step of this pass, and calls it once however often it was
    /// deferred. Returns false on other threads, and during the deferred call: the caller must then send immediately.
    /// </summary>
    public static bool TryPutOff(Action send)
    {
        var loop = _current;
        if (loop is null || loop._isSending)
        {
            return false;
        }

        foreach (var deferred in loop._deferredSends)
        {
            if (ReferenceEquals(deferred, send))
            {
                return true;
            }
        }

        loop._deferredSends.Add(send);
        return true;
    }

    /// <summary>Takes over a connected socket. Dispose the result before the loop.</summary>
    /// <param name="socket">The connection.</param>
    /// <param name="isUrgent">Whether the connection leads to another node. Such connections are served before all clients.</param>
    /// <exception cref="System.ComponentModel.Win32Exception">The system can't monitor another socket; the caller still owns
    /// it.</exception>
    public LoopSocket Add(TcpSocket socket, bool isUrgent = false)
    {
        var added = new LoopSocket(this, socket, NextSocketNumber(), isUrgent);
        Watch(socket, added);
        return added;
    }

    /// <summary>Runs an action in the next pass, before the step; on the thread pool if the loop has ended. It must not throw.</summary>
    public void Post(Action action) => Continue(this, new Turn(static action => ((Action)action!)(), action, TurnPriority.Urgent));

    /// <summary>
    /// Starts another pass, because the loop's work has new input. Not needed on the loop's own thread, which checks for work before it
    /// sleeps.
    /// </summary>
    public void Wake()
    {
        if (_current != this)
        {
            Interrupt();
        }
    }

    /// <summary>
    /// Runs <paramref name="work"/> after the present or the next pass. It may wait for the disk, and must not throw. Returns false if the
    /// loop has ended, or other such work has not begun yet.
    /// </summary>
    public bool TryAfterPass(Action work)
    {
        lock (_gate)
        {
            if (_isClosed)
            {
                return false;
            }

            var earlierWork = Interlocked.CompareExchange(ref _diskWork, work, null);
            if (earlierWork is not null)
            {
                return false;
            }
        }

        Wake();
        return true;
    }

    /// <summary>Ends the thread. Tasks that continue later run on the thread pool.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            _isClosed = true;
        }

        Wake();
        if (_current != this)
        {
            AwaitEnd();
        }

        GC.SuppressFinalize(this);
    }

    /// <summary>Continues a task on a loop, or on the thread pool if there is no loop.</summary>
    internal static void Continue(EventLoop? loop, Turn turn)
    {
        if (loop is not null && loop == _current)
        {
            loop.Enqueue(turn);
            return;
        }

        var isPosted = loop is not null && loop.TryPost(turn);
        if (!isPosted)
        {
            Machine.Current.Pool.Schedule(turn.Run, turn.State);
        }
    }

    internal long NextSocketNumber() => Interlocked.Increment(ref _lastSocketNumber);

    internal void Adopt(TcpSocket socket, LoopSocket reader) => Watch(socket, reader);

    internal void Remove(TcpSocket socket, LoopSocket reader)
    {
        lock (_gate)
        {
            if (!_isClosed)
            {
                Forget(socket, reader);
            }
        }
    }

    /// <summary>From now on, calls <see cref="LoopSocket.Notice"/> for the socket's present state, and for each change.</summary>
    protected abstract void Watch(TcpSocket socket, LoopSocket reader);

    /// <summary>Undoes <see cref="Watch"/>. Does nothing if the socket is no longer monitored.</summary>
    protected abstract void Forget(TcpSocket socket, LoopSocket reader);

    /// <summary>Makes another pass begin soon. Called on threads other than the loop's.</summary>
    protected abstract void Interrupt();

    /// <summary>Waits until the loop has made its last pass.</summary>
    protected abstract void AwaitEnd();

    /// <summary>Makes this thread the loop's.</summary>
    protected void Enter() => _current = this;

    /// <summary>The milliseconds until the next pass at the latest; -1 for no limit.</summary>
    protected int WaitMs()
    {
        var waitMs = Work?.WaitMs() ?? Timeout.Infinite;
        var hasReadyTurns = _urgent.Count + _light.Count + _normal.Count > 0;
        return hasReadyTurns || Volatile.Read(ref _isClosed) ? 0 : waitMs;
    }

    /// <summary>Makes a pass. Returns false if it was the last one; <see cref="End"/> must follow.</summary>
    protected bool Pass()
    {
        var began = _machine.GetTimestamp();
        _passBegan = began;
        var isLast = TakePosted();
        RunTurns(_urgent, long.MaxValue); // The frames of other nodes.
        RunTurns(_light, began + ClientSliceNs); // Single short requests, which should not wait behind pipelines.
        RunTurns(_normal, began + ClientSliceNs); // Other requests.
        Work?.Step();
        RunDeferredSends(); // One frame for each node.
        RunTurns(_normal, _machine.GetTimestamp() + ClientSliceNs); // Answers from this step, before the thread waits for the disk.
        RunDeferredSends();
        Volatile.Write(ref _workedNs, _workedNs + _machine.GetTimestamp() - began);
        return !isLast;
    }

    /// <summary>Makes this thread no longer the loop's. The caller must run the returned work of <see cref="TryAfterPass"/>.</summary>
    protected Action? Leave()
    {
        _current = null;

        // The plain read avoids an atomic operation when there is no work.
        return Volatile.Read(ref _diskWork) is null ? null : Interlocked.Exchange(ref _diskWork, null);
    }

    /// <summary>Hands the remaining turns to the thread pool.</summary>
    protected void End()
    {
        foreach (var turn in _urgent.Concat(_light).Concat(_normal))
        {
            Continue(null, turn);
        }
    }

    private void Enqueue(Turn turn)
    {
        var queue = turn.Priority switch
        {
            TurnPriority.Urgent => _urgent,
            TurnPriority.Light => _light,
            _ => _normal,
        };
        queue.Enqueue(turn);
    }

    private bool TryPost(Turn turn)
    {
        lock (_gate)
        {
            if (_isClosed)
            {
                return false;
            }

            _posted.Add(turn);
        }

        Wake(); // Not under the lock, which the woken thread needs first.
        return true;
    }

    /// <summary>Queues the turns that other threads have posted. Returns true if the loop is closed, so no more can come.</summary>
    private bool TakePosted()
    {
        lock (_gate)
        {
            foreach (var turn in _posted)
            {
                Enqueue(turn);
            }

            _posted.Clear();
            return _isClosed;
        }
    }

    /// <summary>Runs the currently queued turns until a deadline. At least one is run.</summary>
    private void RunTurns(Queue<Turn> turns, long deadline)
    {
        for (var turnsLeft = turns.Count; turnsLeft > 0; turnsLeft--)
        {
            var turn = turns.Dequeue();
            turn.Run(turn.State);
            if (_machine.GetTimestamp() >= deadline)
            {
                break;
            }
        }
    }

    private void RunDeferredSends()
    {
        _isSending = true;
        foreach (var send in _deferredSends)
        {
            send();
        }

        _deferredSends.Clear();
        _isSending = false;
    }

    /// <summary>A task that can continue.</summary>
    internal readonly record struct Turn(Action<object?> Run, object? State, TurnPriority Priority = TurnPriority.Normal);
}

/// <summary>What an <see cref="EventLoop"/> does besides serving sockets. Only its thread calls it; it must not throw.</summary>
public interface ILoopWork
{
    /// <summary>Handles the inputs that wait, and what is due. Called in each pass, after the sockets were read.</summary>
    void Step();

    /// <summary>The milliseconds until the next step at the latest; 0 if inputs wait. Called before each pass.</summary>
    int WaitMs();
}

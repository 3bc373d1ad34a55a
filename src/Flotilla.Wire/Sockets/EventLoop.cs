using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;

namespace Flotilla.Wire.Sockets;

/// <summary>
/// One thread that waits for many sockets, runs the tasks that await them, and steps its <see cref="ILoopWork"/>. All that arrives during
/// one pass is handled together in the next: one step, one frame for each node, one sync. Code that runs here must not block
/// (docs/loop.md). Thread-safe.
/// </summary>
/// <remarks>
/// A task stays on the loop while it awaits a <see cref="LoopSocket"/> or a <see cref="Completion{T}"/>. Anything else continues it on the
/// thread pool, where slow work belongs, until it next waits for its socket.
/// </remarks>
public sealed partial class EventLoop : IDisposable
{
    private const int Working = 0;
    private const int Sleeping = 1;
    private const int Wanted = 2;

    /// <summary>Clients get 5 ms at a time. The rest keep their places, so a crowd of them delays no heartbeat.</summary>
    private static readonly long ClientTicks = Stopwatch.Frequency / 200;

    [ThreadStatic]
    private static EventLoop? _current;

    private readonly Lock _gate = new();
    private readonly Epoll _epoll = new();
    private readonly ConcurrentDictionary<long, LoopSocket> _sockets = new();
    private readonly TaskCompletionSource _ended = new();
    private readonly string _name;

    // Only the loop uses these three. Other threads add to the fourth, under the lock.
    private readonly Queue<Turn> _urgent = new();
    private readonly Queue<Turn> _clients = new();
    private readonly List<Action> _sends = [];
    private readonly List<Turn> _posted = [];

    private long _lastName = Epoll.Woken;
    private long _workedTicks;
    private int _state;
    private bool _isSending;
    private bool _isClosed;

    internal EventLoop(string name, Watchdog watchdog)
    {
        (_name, _watchdog) = (name, watchdog);
        new Thread(Run) { IsBackground = true, Name = name }.Start();
    }

    /// <summary>The loop whose thread this is, or null.</summary>
    public static EventLoop? Current => _current;

    /// <summary>What the loop steps in each pass; null for nothing. Only for the loop's thread: see <see cref="Post"/>.</summary>
    public ILoopWork? Work { get; set; }

    /// <summary>The time of all passes so far, without waits for the disk.</summary>
    public TimeSpan Worked => Stopwatch.GetElapsedTime(0, Volatile.Read(ref _workedTicks));

    /// <summary>
    /// On a loop's thread: has <paramref name="send"/> called once after the step of this pass, however often it is asked for. Returns
    /// false on other threads, and during that call: the caller then sends at once.
    /// </summary>
    public static bool TryPutOff(Action send)
    {
        if (_current is not { _isSending: false } loop)
        {
            return false;
        }

        foreach (var known in loop._sends)
        {
            if (ReferenceEquals(known, send))
            {
                return true;
            }
        }

        loop._sends.Add(send);
        return true;
    }

    /// <summary>Takes over a connected socket. Dispose the result before the loop.</summary>
    /// <param name="socket">The connection.</param>
    /// <param name="isUrgent">It leads to another node, and is served before all clients.</param>
    /// <exception cref="System.ComponentModel.Win32Exception">The system has no room for it; the socket stays the caller's.</exception>
    public LoopSocket Add(Socket socket, bool isUrgent = false)
    {
        ArgumentNullException.ThrowIfNull(socket);
        var name = Interlocked.Increment(ref _lastName);
        var added = _sockets[name] = new LoopSocket(this, socket, name, isUrgent);
        try
        {
            _epoll.Watch(socket.SafeHandle, name);
            return added;
        }
        catch
        {
            _sockets.TryRemove(name, out _);
            throw;
        }
    }

    /// <summary>Runs an action in the next pass, before the step; on the thread pool if the loop has ended. It must not throw.</summary>
    public void Post(Action action) => Continue(this, new Turn(static action => ((Action)action!)(), action, IsUrgent: true));

    /// <summary>
    /// Begins another pass, because the work has new input. The loop's own thread need not say so: it asks the work before it sleeps.
    /// </summary>
    public void Wake()
    {
        if (_current != this && Interlocked.Exchange(ref _state, Wanted) == Sleeping)
        {
            _epoll.Wake();
        }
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
            _ended.Task.Wait();
        }
    }

    /// <summary>Continues a task on a loop, or on the thread pool if there is no loop.</summary>
    internal static void Continue(EventLoop? loop, Turn turn)
    {
        if (loop is not null && loop == _current)
        {
            loop.Enqueue(turn);
        }
        else if (loop?.TryPost(turn) != true)
        {
            ThreadPool.UnsafeQueueUserWorkItem(turn.Run, turn.State, preferLocal: true);
        }
    }

    internal void Remove(Socket socket, long name)
    {
        lock (_gate)
        {
            if (_sockets.TryRemove(name, out _) && !_isClosed)
            {
                _epoll.Forget(socket.SafeHandle);
            }
        }
    }

    private void Enqueue(Turn turn) => (turn.IsUrgent ? _urgent : _clients).Enqueue(turn);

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

    private void Run()
    {
        _current = this;
        for (var isLast = false; !isLast;)
        {
            var events = Sleep();
            var began = Stopwatch.GetTimestamp();
            Notice(events);
            isLast = TakePosted();
            Pass(began);
            Volatile.Write(ref _workedTicks, _workedTicks + Stopwatch.GetTimestamp() - began);
            if (!WaitForDisk())
            {
                return;
            }
        }

        _current = null;
        foreach (var turn in _urgent.Concat(_clients))
        {
            Continue(null, turn);
        }

        _epoll.Dispose();
        _ended.SetResult();
    }

    /// <summary>Waits until there is something to do, and returns the number of events.</summary>
    private int Sleep()
    {
        var waitMs = Work?.WaitMs() ?? Timeout.Infinite;
        var isIdle = waitMs != 0 && _urgent.Count + _clients.Count == 0 && !Volatile.Read(ref _isClosed);
        var maySleep = isIdle && Interlocked.CompareExchange(ref _state, Sleeping, Working) == Working;
        var events = _epoll.Wait(maySleep ? waitMs : 0);

        // Whatever was added before a wake up to here is taken in this pass. A later wake begins another one.
        _ = Interlocked.Exchange(ref _state, Working);
        return events;
    }

    /// <summary>Gives a turn to each task whose socket is ready.</summary>
    private void Notice(int events)
    {
        for (var i = 0; i < events; i++)
        {
            var (name, happened) = _epoll[i];
            if (_sockets.TryGetValue(name, out var socket))
            {
                socket.Notice(happened);
            }
        }
    }

    /// <summary>Takes the turns from other threads. Returns true if no more can come.</summary>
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

    private void Pass(long began)
    {
        Run(_urgent, long.MaxValue); // The frames of other nodes.
        Run(_clients, began + ClientTicks); // Requests.
        Work?.Step();
        Send(); // One frame for each node.
        Run(_clients, Stopwatch.GetTimestamp() + ClientTicks); // Answers, which should not wait for the disk.
        Send();
    }

    /// <summary>Runs the turns that wait now, until a time, but one at least.</summary>
    private static void Run(Queue<Turn> turns, long until)
    {
        for (var left = turns.Count; left > 0; left = Stopwatch.GetTimestamp() < until ? left - 1 : 0)
        {
            var turn = turns.Dequeue();
            turn.Run(turn.State);
        }
    }

    private void Send()
    {
        _isSending = true;
        foreach (var send in _sends)
        {
            send();
        }

        _sends.Clear();
        _isSending = false;
    }

    /// <summary>A task that can continue.</summary>
    internal readonly record struct Turn(Action<object?> Run, object? State, bool IsUrgent = false);
}

/// <summary>What an <see cref="EventLoop"/> does besides serving sockets. Only its thread calls it; it must not throw.</summary>
public interface ILoopWork
{
    /// <summary>Handles the inputs that wait, and what is due. Called in each pass, after the sockets were read.</summary>
    void Step();

    /// <summary>The milliseconds until the next step at the latest; 0 if inputs wait. Called before each pass.</summary>
    int WaitMs();
}

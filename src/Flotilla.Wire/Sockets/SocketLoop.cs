using System.Collections.Concurrent;
using System.Net.Sockets;

namespace Flotilla.Wire.Sockets;

/// <summary>
/// One thread that waits for many sockets, and runs the code that awaits them. A pass continues the tasks whose answers have come, then
/// those whose sockets have bytes, and at its end wakes once whatever they have given work to. So many connections share one wake-up, and
/// their requests one batch. Code that runs here must not block. Thread-safe.
/// </summary>
/// <remarks>
/// A task stays on the loop while it awaits a <see cref="LoopSocket"/> or a <see cref="Completion{T}"/>. Anything else continues it on the
/// thread pool, where slow work belongs, until it next waits for its socket.
/// </remarks>
public sealed class SocketLoop : IDisposable
{
    [ThreadStatic]
    private static SocketLoop? _current;

    private readonly Lock _gate = new();
    private readonly Epoll _epoll = new();
    private readonly ConcurrentDictionary<long, LoopSocket> _sockets = new();
    private readonly List<Action> _atEnd = [];
    private readonly Thread _thread;
    private List<(Action<object?> Work, object? State)> _posted = [];
    private List<(Action<object?> Work, object? State)> _taken = [];
    private long _lastName = Epoll.Woken;
    private bool _isAtEnd;
    private bool _sleeps;
    private bool _hasEnded;

    /// <summary>Starts the thread.</summary>
    public SocketLoop(string name)
    {
        _thread = new Thread(Run) { IsBackground = true, Name = name };
        _thread.Start();
    }

    /// <summary>The loop whose thread this is, or null.</summary>
    public static SocketLoop? Current => _current;

    /// <summary>
    /// On a loop's thread: has <paramref name="wake"/> called once at the end of this pass, however often it is asked for. Returns false
    /// on other threads, and at that end: the caller then wakes at once.
    /// </summary>
    public static bool TryPutOff(Action wake)
    {
        if (_current is not { _isAtEnd: false } loop)
        {
            return false;
        }

        foreach (var known in loop._atEnd)
        {
            if (ReferenceEquals(known, wake))
            {
                return true;
            }
        }

        loop._atEnd.Add(wake);
        return true;
    }

    /// <summary>Takes over a connected socket. Dispose the result before the loop.</summary>
    /// <exception cref="System.ComponentModel.Win32Exception">The system has no room for it; the socket stays the caller's.</exception>
    public LoopSocket Add(Socket socket)
    {
        ArgumentNullException.ThrowIfNull(socket);
        var name = Interlocked.Increment(ref _lastName);
        var added = _sockets[name] = new LoopSocket(this, socket, name);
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

    /// <summary>Ends the thread. Work that comes later runs on the thread pool.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            if (_hasEnded)
            {
                return;
            }

            _hasEnded = true;
            _epoll.Wake();
        }

        if (_current != this)
        {
            _thread.Join();
        }
    }

    /// <summary>Continues a task in a loop's next pass, or on the thread pool if there is no loop.</summary>
    internal static void Continue(SocketLoop? loop, Action<object?> work, object? state)
    {
        if (loop?.TryPost(work, state) != true)
        {
            ThreadPool.UnsafeQueueUserWorkItem(work, state, preferLocal: true);
        }
    }

    internal void Remove(Socket socket, long name)
    {
        lock (_gate)
        {
            if (_sockets.TryRemove(name, out _) && !_hasEnded)
            {
                _epoll.Forget(socket.SafeHandle);
            }
        }
    }

    private bool TryPost(Action<object?> work, object? state)
    {
        lock (_gate)
        {
            if (_hasEnded)
            {
                return false;
            }

            _posted.Add((work, state));
            if (!_sleeps)
            {
                return true;
            }

            _sleeps = false;
        }

        try
        {
            _epoll.Wake(); // Not under the lock, which the woken thread needs first.
        }
        catch (ObjectDisposedException)
        {
            // The loop has ended meanwhile, and has run the work.
        }

        return true;
    }

    private void Run()
    {
        _current = this;
        for (var isLast = false; !isLast;)
        {
            int timeoutMs;
            lock (_gate)
            {
                _sleeps = _posted.Count == 0 && !_hasEnded;
                timeoutMs = _sleeps ? Timeout.Infinite : 0;
            }

            var events = _epoll.Wait(timeoutMs);
            lock (_gate)
            {
                (_posted, _taken, _sleeps, isLast) = (_taken, _posted, false, _hasEnded);
            }

            Pass(events);
        }

        _epoll.Dispose();
    }

    private void Pass(int events)
    {
        foreach (var (work, state) in _taken)
        {
            work(state);
        }

        _taken.Clear();
        for (var i = 0; i < events; i++)
        {
            var (name, happened) = _epoll[i];
            if (_sockets.TryGetValue(name, out var socket))
            {
                socket.Notice(happened);
            }
        }

        _isAtEnd = true;
        foreach (var wake in _atEnd)
        {
            wake();
        }

        _atEnd.Clear();
        _isAtEnd = false;
    }
}

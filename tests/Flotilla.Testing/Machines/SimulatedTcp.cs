using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines;
using Flotilla.Machines.Sockets;

namespace Flotilla.Testing.Machines;

/// <summary>
/// The network of a <see cref="SimulatedWorld"/>, as programs see it through TCP. Bytes arrive late and in order. Over a partitioned link
/// they wait, and a connect gets no answer.
/// </summary>
public sealed class SimulatedTcp(SimulatedWorld world)
{
    private const long RepeatSynUs = 1_000_000;

    private readonly Dictionary<(SimulatedHost Host, int Port), Listener> _listeners = [];
    private readonly HashSet<(SimulatedHost From, SimulatedHost To)> _partitioned = [];
    private readonly HashSet<(SimulatedHost From, SimulatedHost To)> _held = [];
    private readonly List<SimulatedSocket> _sockets = [];
    private int _lastPort = 32_768;

    /// <summary>The longest time that a packet takes. The shortest is a tenth.</summary>
    public TimeSpan Latency { get; set; } = TimeSpan.FromMicroseconds(500);

    /// <summary>How many bytes were sent, by the hosts at both ends.</summary>
    public Dictionary<(SimulatedHost From, SimulatedHost To), long> SentBytes { get; } = [];

    /// <summary>May change the bytes of each write on their way.</summary>
    public Action<byte[]>? Tamper { get; set; }

    /// <summary>Drops all packets between two hosts, until <see cref="Heal"/>.</summary>
    public void Partition(SimulatedHost one, SimulatedHost other) => _partitioned.UnionWith([(one, other), (other, one)]);

    /// <summary>Holds back the bytes in one direction until <see cref="Heal"/>, as a proxy might. Connects still succeed.</summary>
    public void Hold(SimulatedHost from, SimulatedHost to) => _held.Add((from, to));

    /// <summary>Ends the faults between two hosts.</summary>
    public void Heal(SimulatedHost one, SimulatedHost other)
    {
        _partitioned.ExceptWith([(one, other), (other, one)]);
        _held.ExceptWith([(one, other), (other, one)]);
        Resume();
    }

    /// <summary>Ends the faults between all hosts.</summary>
    public void HealAll()
    {
        _partitioned.Clear();
        _held.Clear();
        Resume();
    }

    /// <summary>Resets the connections between two hosts at both ends, as a firewall might. Bytes under way are lost.</summary>
    public void Reset(SimulatedHost one, SimulatedHost other)
    {
        foreach (var socket in _sockets.Where(socket => socket.Host == one && socket.Peer.Host == other).ToList())
        {
            socket.Break();
            socket.Peer.Break();
        }
    }

    /// <summary>The open connections between two hosts, in the order in which they were opened.</summary>
    public List<SimulatedConnection> ConnectionsBetween(SimulatedHost one, SimulatedHost other) =>
    [
        .. _sockets.Where(socket => socket.Host == one && socket.Peer.Host == other)
            .Select(static socket => new SimulatedConnection(socket))
            .Where(static connection => connection.IsOpen),
    ];

    internal long DelayUs() => world.Random.NextInt64((long)Latency.TotalMicroseconds / 10, (long)Latency.TotalMicroseconds + 1);

    internal bool Carries(SimulatedHost from, SimulatedHost to) => Reaches(from, to) && !_held.Contains((from, to));

    /// <summary>Sends again what has waited for a link or a host.</summary>
    internal void Resume()
    {
        _sockets.RemoveAll(static socket => socket.IsOver && socket.Peer.IsOver);
        _sockets.ForEach(static socket => socket.Transmit());
    }

    internal ListeningSocket Reserve(SimulatedProcess process, IPEndPoint address, bool awaitsBytes)
    {
        var (host, port) = (process.Host, address.Port == 0 ? ++_lastPort : address.Port);
        var isOwn = address.Address.Equals(host.Address) || address.Address.Equals(IPAddress.Any) || IPAddress.IsLoopback(address.Address);
        if (!isOwn || process.IsDead || _listeners.ContainsKey((host, port)))
        {
            throw new SocketException((int)(isOwn ? SocketError.AddressAlreadyInUse : SocketError.AddressNotAvailable));
        }

        var listener = new Listener(process, new IPEndPoint(address.Address, port), awaitsBytes, () => _listeners.Remove((host, port)));
        process.Handles.Add(listener.Close);
        return _listeners[(host, port)] = listener;
    }

    /// <summary>The kernels do this, so it goes on while a process is frozen.</summary>
    internal Task<TcpSocket> ConnectAsync(SimulatedProcess process, HostPort to, TimeSpan timeout)
    {
        var connected = new TaskCompletionSource<TcpSocket>();
        var endsUs = world.NowUs + (long)timeout.TotalMicroseconds;
        world.After(DelayUs(), Knock);
        return connected.Task;

        void Knock()
        {
            var host = to.IsLoopback ? process.Host : world.Find(to.Host);
            if (host is null && !IPAddress.TryParse(to.Host, out _))
            {
                Fail(0, SocketError.HostNotFound, $"the name {to.Host} has no address on this machine");
            }
            else if (host is null || process.IsDead || !Reaches(process.Host, host))
            {
                if (world.NowUs + RepeatSynUs < endsUs && !process.IsDead)
                {
                    world.After(RepeatSynUs, Knock);
                    return;
                }

                Fail(process.IsDead ? 0 : endsUs - world.NowUs, SocketError.TimedOut, $"no answer within {timeout.TotalSeconds:0.###} s");
            }
            else if (_listeners.TryGetValue((host, to.Port), out var listener) && listener.IsOpenTo(process.Host))
            {
                var socket = Join(process, listener);
                process.After(DelayUs(), () => connected.SetResult(socket));
            }
            else
            {
                Fail(DelayUs(), SocketError.ConnectionRefused, "nothing listens there");
            }
        }

        void Fail(long delayUs, SocketError error, string why) =>
            process.After(Math.Max(0, delayUs), () => connected.SetException(new SocketException((int)error, why)));
    }

    private bool Reaches(SimulatedHost from, SimulatedHost to) => !to.IsOff && !_partitioned.Contains((from, to));

    private SimulatedSocket Join(SimulatedProcess process, Listener listener)
    {
        var from = IPAddress.IsLoopback(listener.Address.Address) ? IPAddress.Loopback : process.Host.Address;
        var here = new SimulatedSocket(process, new IPEndPoint(from, 32_768 + (++_lastPort % 28_000)));
        var there = new SimulatedSocket(listener.Process, new IPEndPoint(listener.Process.Host.Address, listener.Address.Port));
        (here.Peer, there.Peer) = (there, here);
        _sockets.AddRange([here, there]);
        listener.Offer(there);
        return here;
    }

    private sealed class Listener(SimulatedProcess process, IPEndPoint address, bool awaitsBytes, Action closed) : ListeningSocket
    {
        private const long DeferUs = 1_000_000;

        private readonly Queue<SimulatedSocket> _backlog = new();
        private TaskCompletionSource _news = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private bool _isListening;
        private bool _isClosed;

        public SimulatedProcess Process => process;

        public override IPEndPoint Address => address;

        public bool IsOpenTo(SimulatedHost host) => _isListening && (host == process.Host || !IPAddress.IsLoopback(address.Address));

        public override void Listen() => _isListening = true;

        public void Offer(SimulatedSocket socket)
        {
            socket.AtFirstBytes = () =>
            {
                socket.AtFirstBytes = null;
                _backlog.Enqueue(socket);
                _news.TrySetResult();
                DropIfClosed();
            };
            process.World.After(awaitsBytes ? DeferUs : 0, () => socket.AtFirstBytes?.Invoke());
        }

        public override async ValueTask<TcpSocket?> AcceptAsync(CancellationToken cancellation)
        {
            while (_backlog.Count == 0 && !_isClosed)
            {
                _news = new(TaskCreationOptions.RunContinuationsAsynchronously);
                await _news.Task.Until(cancellation);
            }

            return _isClosed ? null : _backlog.Dequeue();
        }

        public override void Close()
        {
            if (!_isClosed)
            {
                _isClosed = true;
                closed();
                _news.TrySetResult();
                DropIfClosed();
            }
        }

        private void DropIfClosed()
        {
            while (_isClosed && _backlog.TryDequeue(out var socket))
            {
                socket.Close(resets: true);
            }
        }
    }
}

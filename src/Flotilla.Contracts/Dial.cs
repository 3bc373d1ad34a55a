using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace Flotilla.Contracts;

/// <summary>
/// Connects to a <see cref="HostPort"/>. The addresses of a name (IPv4 and IPv6, or the pods of a headless Kubernetes service) are tried
/// side by side: the next one as soon as one has failed, or after a quarter of a second, and the first that connects is taken (RFC 8305,
/// sections 4 and 5). Names are resolved at each call, since a node may have moved. Thread-safe.
/// </summary>
internal static class Dial
{
    private static readonly TimeSpan NextAfter = TimeSpan.FromMilliseconds(250);

    /// <summary>Connects.</summary>
    /// <param name="to">Whom to reach.</param>
    /// <param name="timeout">For all of it: resolving the name, and each address.</param>
    /// <param name="cancellation">Gives up.</param>
    /// <param name="time">Measures the time limit; null for this machine's clock.</param>
    /// <exception cref="SocketException">
    /// Nobody was reached; the message says which addresses were tried, and what each said. The code is
    /// <see cref="SocketError.ConnectionRefused"/> only if every usable address refused, and <see cref="SocketError.TimedOut"/> if
    /// one was silent.
    /// </exception>
    public static async ValueTask<Socket> ConnectAsync(
        HostPort to, TimeSpan timeout, CancellationToken cancellation, TimeProvider? time = null)
    {
        using var life = new TimeLimit(timeout, time ?? TimeProvider.System, cancellation);
        try
        {
            var addresses = IPAddress.TryParse(to.Host, out var literal)
                ? [literal]
                : await Dns.GetHostAddressesAsync(to.Host, life.Token).ConfigureAwait(false);
            return await ConnectAsync(new Attempts(to, addresses, timeout), life).ConfigureAwait(false);
        }
        catch (SocketException) when (cancellation.IsCancellationRequested)
        {
            throw new OperationCanceledException(cancellation);
        }
        catch (SocketException e) when (IsUnknownName(e))
        {
            throw NoAddress(to, e);
        }
        catch (OperationCanceledException) when (!cancellation.IsCancellationRequested)
        {
            throw new SocketException((int)SocketError.TimedOut, $"the name {to.Host} was not resolved within {Text(timeout)}");
        }
    }

    /// <summary>
    /// Connects synchronously. The socket is non-blocking, and has never been used with .NET's asynchronous calls. After such a call, the
    /// runtime would poll the socket and wake one of its threads for each message.
    /// </summary>
    /// <exception cref="SocketException">No address could be reached, as for <c>ConnectAsync</c>.</exception>
    public static Socket Connect(HostPort to, TimeSpan timeout)
    {
        try
        {
            var addresses = IPAddress.TryParse(to.Host, out var literal) ? [literal] : Dns.GetHostAddresses(to.Host);
            return Connect(new Attempts(to, addresses, timeout));
        }
        catch (SocketException e) when (IsUnknownName(e))
        {
            throw NoAddress(to, e);
        }
    }

    /// <summary>
    /// Interleaves IPv6 and IPv4 addresses, starting with the family that the system prefers, because one family may be unreachable.
    /// </summary>
    internal static IEnumerable<IPAddress> InTurns(IEnumerable<IPAddress> addresses) =>
        addresses.GroupBy(static address => address.AddressFamily)
            .SelectMany(static family => family.Select(static (address, index) => (address, index)))
            .OrderBy(static one => one.index).Select(static one => one.address);

    internal static async ValueTask<Socket> ConnectAsync(Attempts attempts, CancellationTokenSource life)
    {
        var running = new List<Task<Socket?>>();
        Socket? connected = null;
        while (connected is null && !life.IsCancellationRequested && (attempts.HasNext || running.Count > 0))
        {
            if (attempts.HasNext)
            {
                running.Add(attempts.TryNextAsync(life.Token));
            }

            Task ended = Task.WhenAny(running);
            await ended.WaitAsync(attempts.HasNext ? NextAfter : Timeout.InfiniteTimeSpan, CancellationToken.None)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            foreach (var attempt in running.FindAll(static attempt => attempt.IsCompleted))
            {
                running.Remove(attempt);
                connected = FirstOf(connected, await attempt.ConfigureAwait(false));
            }
        }

        // Those that are still under way end at once.
        await life.CancelAsync().ConfigureAwait(false);
        foreach (var attempt in running)
        {
            connected = FirstOf(connected, await attempt.ConfigureAwait(false));
        }

        return connected ?? throw attempts.Failure();
    }

    internal static Socket Connect(Attempts attempts)
    {
        var began = Stopwatch.GetTimestamp();
        var running = new List<Socket>();
        Socket? connected = null;
        while (connected is null && (attempts.HasNext || running.Count > 0))
        {
            var left = attempts.WaitTimeout - Stopwatch.GetElapsedTime(began);
            if (left <= TimeSpan.Zero)
            {
                break;
            }

            if (attempts.HasNext && attempts.TryNext() is { } begun)
            {
                running.Add(begun);
            }

            if (running.Count > 0)
            {
                var ended = running.ToList();
                var failed = running.ToList(); // Windows does not report a failed attempt as writable.
                Socket.Select(null, ended, failed, attempts.HasNext && left > NextAfter ? NextAfter : left);
                foreach (var socket in ended.Union(failed))
                {
                    running.Remove(socket);
                    connected = FirstOf(connected, attempts.Judge(socket));
                }
            }
        }

        running.ForEach(attempts.GiveUp);
        return connected ?? throw attempts.Failure();
    }

    // Keeps the socket that connected first, and closes the other one.
    private static Socket? FirstOf(Socket? first, Socket? second)
    {
        if (first is not null)
        {
            second?.Dispose();
        }

        return first ?? second;
    }

    private static bool IsUnknownName(SocketException e) =>
        e.SocketErrorCode is SocketError.HostNotFound or SocketError.NoData or SocketError.TryAgain;

    private static SocketException NoAddress(HostPort to, SocketException e) =>
        new((int)e.SocketErrorCode, $"the name {to.Host} has no address on this machine ({e.Message})");

    private static string Text(TimeSpan timeout) => FormattableString.Invariant($"{timeout.TotalSeconds:0.###} s");

    /// <summary>The addresses of one name, and what came of each. For one caller.</summary>
    internal sealed class Attempts(HostPort to, IReadOnlyCollection<IPAddress> addresses, TimeSpan timeout)
    {
        private readonly Queue<IPAddress> _left = new(InTurns(addresses));

        private readonly Dictionary<IPAddress, SocketError> _failed = [];
        private readonly Dictionary<Socket, IPAddress> _dialled = [];

        public bool HasNext => _left.Count > 0;

        public TimeSpan WaitTimeout => timeout;

        /// <summary>Connects to the next address. Returns null if the attempt failed or was cancelled.</summary>
        public async Task<Socket?> TryNextAsync(CancellationToken cancellation)
        {
            var address = _left.Dequeue();
            Socket? socket = null;
            try
            {
                socket = New(address);
                await socket.ConnectAsync(new IPEndPoint(address, to.Port), cancellation).ConfigureAwait(false);
                return socket;
            }
            catch (Exception e) when (e is SocketException or OperationCanceledException or ObjectDisposedException)
            {
                return Fail(socket, address, (e as SocketException)?.SocketErrorCode ?? SocketError.TimedOut);
            }
        }

        /// <summary>
        /// Starts to connect to the next address; null if that fails immediately. Call <see cref="Judge"/> once the socket is writable.
        /// </summary>
        public Socket? TryNext()
        {
            var address = _left.Dequeue();
            Socket? socket = null;
            try
            {
                socket = New(address);
                socket.Blocking = false;
                _dialled[socket] = address;
                socket.Connect(new IPEndPoint(address, to.Port));
                return socket;
            }
            catch (SocketException e)
            {
                var isUnderWay = e.SocketErrorCode is SocketError.WouldBlock or SocketError.InProgress;
                return isUnderWay ? socket : Fail(socket, address, e.SocketErrorCode);
            }
        }

        /// <summary>Returns the socket if it has connected, and null if the attempt failed.</summary>
        public Socket? Judge(Socket socket) =>
            socket.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.Error) is int error and not 0
                ? Fail(socket, _dialled[socket], new SocketException(error).SocketErrorCode)
                : socket;

        /// <summary>Closes a socket whose attempt has timed out.</summary>
        public void GiveUp(Socket socket) => Fail(socket, _dialled[socket], SocketError.TimedOut);

        /// <summary>Returns the exception that explains why no address could be reached.</summary>
        public SocketException Failure()
        {
            if (_failed.Count == 0)
            {
                // The time was over before any address was tried, as on an overloaded machine.
                return new SocketException((int)SocketError.TimedOut, Why(SocketError.TimedOut));
            }

            // Choose the error that says most. A refusal counts only if no address had another error, and an address that this machine
            // can't use says nothing about the process.
            var others = _failed.Values.Where(static error => error is not (SocketError.ConnectionRefused
                or SocketError.AddressNotAvailable or SocketError.AddressFamilyNotSupported or SocketError.NetworkUnreachable)).ToList();
            var code = others switch
            {
                _ when others.Contains(SocketError.TimedOut) => SocketError.TimedOut,
                [var first, ..] => first,
                _ when _failed.ContainsValue(SocketError.ConnectionRefused) => SocketError.ConnectionRefused,
                _ => _failed.Values.First(),
            };
            var what = _failed.Select(one => IPAddress.TryParse(to.Host, out _) ? Why(one.Value) : $"{one.Key}: {Why(one.Value)}");
            return new SocketException((int)code, string.Join(", ", what));
        }

        private static Socket New(IPAddress address)
        {
            var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
            KeepAlive.Set(socket);
            if (OperatingSystem.IsWindows() && IPAddress.IsLoopback(address))
            {
                AcceptFirstRefusal(socket);
            }

            return socket;
        }

        // Windows repeats a refused attempt for two seconds, so a node that was killed would look like one that hangs.
        private static void AcceptFirstRefusal(Socket socket)
        {
            const int initialRetransmission = unchecked((int)0x98000011); // SIO_TCP_INITIAL_RTO
            byte[] usualTimeAndNoRepeats = [0xFF, 0xFF, 0xFE, 0];
            try
            {
                _ = socket.IOControl(initialRetransmission, usualTimeAndNoRepeats, null);
            }
            catch (SocketException)
            {
                // Without this option the refusal only comes later.
            }
        }

        private Socket? Fail(Socket? socket, IPAddress address, SocketError error)
        {
            socket?.Dispose();
            lock (_failed)
            {
                _failed[address] = error;
            }

            return null;
        }

        private string Why(SocketError error) => error switch
        {
            SocketError.ConnectionRefused => "nothing listens there",
            SocketError.TimedOut => $"no answer within {Text(timeout)}",
            _ => new SocketException((int)error).Message,
        };
    }
}

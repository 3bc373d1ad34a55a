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
    private static readonly TimeSpan NextAttemptDelay = TimeSpan.FromMilliseconds(250);

    /// <summary>Connects asynchronously.</summary>
    /// <param name="to">The host and port.</param>
    /// <param name="timeout">The total time for resolving the name and trying its addresses.</param>
    /// <param name="cancellation">Cancels the call.</param>
    /// <param name="time">Measures the time limit; null for this machine's clock.</param>
    /// <exception cref="SocketException">
    /// No address was reached; the message lists the error of each one. The code is
    /// <see cref="SocketError.ConnectionRefused"/> only if every usable address refused, and <see cref="SocketError.TimedOut"/> if
    /// an address did not answer.
    /// </exception>
    public static async ValueTask<Socket> ConnectAsync(
        HostPort to, TimeSpan timeout, CancellationToken cancellation, TimeProvider? time = null)
    {
        using var deadline = new TimeLimit(timeout, time ?? TimeProvider.System, cancellation);
        try
        {
            var addresses = IPAddress.TryParse(to.Host, out var literal)
                ? [literal]
                : await Dns.GetHostAddressesAsync(to.Host, deadline.Token).ConfigureAwait(false);
            return await ConnectAsync(new Attempts(to, addresses, timeout), deadline).ConfigureAwait(false);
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
            throw new SocketException((int)SocketError.TimedOut, $"the name {to.Host} was not resolved within {SecondsText(timeout)}");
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
            .OrderBy(static ranked => ranked.index)
            .Select(static ranked => ranked.address);

    internal static async ValueTask<Socket> ConnectAsync(Attempts attempts, CancellationTokenSource deadline)
    {
        var running = new List<Task<Socket?>>();
        Socket? connected = null;
        while (connected is null && !deadline.IsCancellationRequested && (attempts.HasNext || running.Count > 0))
        {
            if (attempts.HasNext)
            {
                running.Add(attempts.TryNextAsync(deadline.Token));
            }

            // Wait until an attempt ends, or until it is time to start the next one.
            Task anyEnded = Task.WhenAny(running);
            var maxWait = attempts.HasNext ? NextAttemptDelay : Timeout.InfiniteTimeSpan;
            await anyEnded.WaitAsync(maxWait, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            foreach (var attempt in running.FindAll(static attempt => attempt.IsCompleted))
            {
                running.Remove(attempt);
                connected = KeepFirst(connected, await attempt.ConfigureAwait(false));
            }
        }

        // Cancel the attempts that are still running. One of them may have connected just now, so collect their results too.
        await deadline.CancelAsync().ConfigureAwait(false);
        foreach (var attempt in running)
        {
            connected = KeepFirst(connected, await attempt.ConfigureAwait(false));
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
            var timeLeft = attempts.WaitTimeout - Stopwatch.GetElapsedTime(began);
            if (timeLeft <= TimeSpan.Zero)
            {
                break;
            }

            if (attempts.HasNext && attempts.TryNext() is { } begun)
            {
                running.Add(begun);
            }

            if (running.Count > 0)
            {
                // Select leaves in each list only the sockets whose attempt has ended. A socket becomes writable when it connects.
                var writable = running.ToList();
                var failed = running.ToList(); // Windows does not report a failed attempt as writable.
                var maxWait = attempts.HasNext && timeLeft > NextAttemptDelay ? NextAttemptDelay : timeLeft;
                Socket.Select(checkRead: null, writable, failed, maxWait);
                foreach (var socket in writable.Union(failed))
                {
                    running.Remove(socket);
                    connected = KeepFirst(connected, attempts.SocketIfConnected(socket));
                }
            }
        }

        running.ForEach(attempts.GiveUp);
        return connected ?? throw attempts.Failure();
    }

    // Keeps the socket that connected first, and closes the other one.
    private static Socket? KeepFirst(Socket? first, Socket? second)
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

    private static string SecondsText(TimeSpan timeout) => FormattableString.Invariant($"{timeout.TotalSeconds:0.###} s");

    /// <summary>The connection attempts of one call: the addresses that are still to be tried, and the errors so far.</summary>
    internal sealed class Attempts(HostPort to, IReadOnlyCollection<IPAddress> addresses, TimeSpan timeout)
    {
        private readonly Queue<IPAddress> _untried = new(InTurns(addresses));

        private readonly Dictionary<IPAddress, SocketError> _errors = [];
        private readonly Dictionary<Socket, IPAddress> _addressOfSocket = [];

        public bool HasNext => _untried.Count > 0;

        public TimeSpan WaitTimeout => timeout;

        /// <summary>Connects to the next address. Returns null if the attempt failed or was cancelled.</summary>
        public async Task<Socket?> TryNextAsync(CancellationToken cancellation)
        {
            var address = _untried.Dequeue();
            Socket? socket = null;
            try
            {
                socket = NewSocket(address);
                await socket.ConnectAsync(new IPEndPoint(address, to.Port), cancellation).ConfigureAwait(false);
                return socket;
            }
            catch (Exception e) when (e is SocketException or OperationCanceledException or ObjectDisposedException)
            {
                return Fail(socket, address, (e as SocketException)?.SocketErrorCode ?? SocketError.TimedOut);
            }
        }

        /// <summary>
        /// Starts to connect to the next address; null if that fails immediately. Once the socket is writable, call
        /// <see cref="SocketIfConnected"/>.
        /// </summary>
        public Socket? TryNext()
        {
            var address = _untried.Dequeue();
            Socket? socket = null;
            try
            {
                socket = NewSocket(address);
                socket.Blocking = false;
                _addressOfSocket[socket] = address;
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
        public Socket? SocketIfConnected(Socket socket) =>
            socket.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.Error) is int error and not 0
                ? Fail(socket, _addressOfSocket[socket], new SocketException(error).SocketErrorCode)
                : socket;

        /// <summary>Closes a socket whose attempt has timed out.</summary>
        public void GiveUp(Socket socket) => Fail(socket, _addressOfSocket[socket], SocketError.TimedOut);

        /// <summary>Returns the exception that explains why no address could be reached.</summary>
        public SocketException Failure()
        {
            if (_errors.Count == 0)
            {
                // The time was over before any address was tried, as on an overloaded machine.
                return new SocketException((int)SocketError.TimedOut, Describe(SocketError.TimedOut));
            }

            var isLiteralAddress = IPAddress.TryParse(to.Host, out _);
            var reasons = _errors.Select(error => isLiteralAddress ? Describe(error.Value) : $"{error.Key}: {Describe(error.Value)}");
            return new SocketException((int)MostInformativeError(), string.Join(", ", reasons));
        }

        // This machine can't use the address, which says nothing about the process at the other end.
        private static bool IsUnusableAddress(SocketError error) =>
            error is SocketError.AddressNotAvailable or SocketError.AddressFamilyNotSupported or SocketError.NetworkUnreachable;

        // A refusal suggests that the process is down, so it is reported only if all usable addresses have refused.
        private SocketError MostInformativeError()
        {
            if (_errors.ContainsValue(SocketError.TimedOut))
            {
                return SocketError.TimedOut;
            }

            foreach (var error in _errors.Values)
            {
                if (error != SocketError.ConnectionRefused && !IsUnusableAddress(error))
                {
                    return error;
                }
            }

            return _errors.ContainsValue(SocketError.ConnectionRefused) ? SocketError.ConnectionRefused : _errors.Values.First();
        }

        private static Socket NewSocket(IPAddress address)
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

        // Closes the socket and records the error. Returns null, which is the result of a failed attempt.
        private Socket? Fail(Socket? socket, IPAddress address, SocketError error)
        {
            socket?.Dispose();
            lock (_errors)
            {
                _errors[address] = error;
            }

            return null;
        }

        private string Describe(SocketError error) => error switch
        {
            SocketError.ConnectionRefused => "nothing listens there",
            SocketError.TimedOut => $"no answer within {SecondsText(timeout)}",
            _ => new SocketException((int)error).Message,
        };
    }
}

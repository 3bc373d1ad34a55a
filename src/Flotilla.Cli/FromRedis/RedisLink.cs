using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Server;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Sends read commands to one Redis server. If the connection breaks or stalls, the link reconnects and sends the commands again. If the
/// server has restarted meanwhile, the call fails instead. One caller at a time.
/// </summary>
/// <param name="url">The server.</param>
/// <param name="tls">The certificates; null for a plain connection.</param>
/// <param name="idleTimeout">A connection counts as broken if no byte is transferred for this long.</param>
/// <param name="retries">Decides how long to try.</param>
internal sealed class RedisLink(RedisUrl url, Credentials? tls, TimeSpan idleTimeout, CopyRetries retries) : IDisposable
{
    private const int ChunkBytes = 64 << 10;
    private static readonly TimeSpan DialTimeout = TimeSpan.FromSeconds(10);
    private readonly HashSet<string> _refusedCommands = new(StringComparer.Ordinal);
    private Stream? _stream;

    /// <summary>The server, with the credentials for it.</summary>
    public RedisUrl Url => url;

    /// <summary>The server's address.</summary>
    public HostPort Address => url.Address;

    /// <summary>The number of the database that it reads.</summary>
    public int Database => url.Database;

    /// <summary>The clock.</summary>
    public TimeProvider Time => retries.Time;

    /// <summary>Changes when the server restarts. Empty before the first reply.</summary>
    public string RunId { get; private set; } = "";

    /// <summary>The server's reply to <c>INFO server</c> on the present connection, which may be an error.</summary>
    public RespReply? ServerInfo { get; private set; }

    /// <summary>A command: its first words, and arguments of any bytes.</summary>
    public static byte[][] Command(string words, params byte[][] arguments) =>
        [.. words.Split(' ').Select(Encoding.ASCII.GetBytes), .. arguments];

    /// <summary>The value of a line of <c>INFO</c>; null if there is no such line.</summary>
    public static string? Field(RespReply? info, string name) =>
        info?.Text.Split("\r\n").FirstOrDefault(line => line.StartsWith($"{name}:", StringComparison.Ordinal))?[(name.Length + 1)..];

    /// <summary>Sends a command, and returns its reply.</summary>
    public async Task<RespReply> CallOneAsync(string words, params byte[][] arguments) => (await CallAsync([Command(words, arguments)]))[0];

    /// <summary>
    /// Pipelines commands, and returns their replies. Only one kind of error is returned as a reply: one that says that another client has
    /// removed or replaced what was to be read, such as <c>WRONGTYPE</c>. Any other error is a <i>refusal</i>. After a temporary refusal,
    /// such as <c>LOADING</c>, the commands are sent again; any other refusal is thrown.
    /// </summary>
    /// <exception cref="CopyException">The server refuses, has restarted, or has not answered for too long.</exception>
    public Task<RespReply[]> CallAsync(IReadOnlyList<byte[][]> commands) =>
        retries.RepeatAsync(() => TryCallAsync(commands, isOptional: false));

    /// <summary>Sends a command that the server may lack or forbid. Null if it does.</summary>
    public async Task<RespReply?> CallOneOptionalAsync(string words) => (await CallOptionalAsync(words, [[]]))?[0];

    /// <summary>
    /// Sends a command that the server may lack or forbid, once for each list of arguments. Returns null if the server refuses it, or has
    /// done so before.
    /// </summary>
    public async Task<RespReply[]?> CallOptionalAsync(string words, IEnumerable<byte[][]> arguments)
    {
        if (_refusedCommands.Contains(words))
        {
            return null;
        }

        var commands = arguments.Select(argumentsOfOne => Command(words, argumentsOfOne)).ToList();
        var replies = await retries.RepeatAsync(() => TryCallAsync(commands, isOptional: true));
        if (!Array.Exists(replies, IsRefusal))
        {
            return replies;
        }

        _refusedCommands.Add(words);
        return null;
    }

    /// <summary>Hands an authenticated connection over to the caller, who must close it. The next call opens another one.</summary>
    public async Task<Stream> DetachAsync()
    {
        await CallAsync([]);
        var detached = _stream!;
        _stream = null;
        return detached;
    }

    /// <summary>Tells the user something about this server.</summary>
    public void Say(string remark) => retries.Say($"Redis at {Address} {remark}");

    /// <summary>Closes the connection.</summary>
    public void Dispose()
    {
        _stream?.Dispose();
        _stream = null;
    }

    /// <summary>Whether a reply is an error for any other reason than that another client has removed or replaced the data.</summary>
    private static bool IsRefusal(RespReply reply) => reply.Kind == RespReplyKind.Error && !CollectionSource.IsGone(reply);

    private static bool IsCertificateFor(X509Certificate? certificate, string name) =>
        Uri.CheckHostName(name) != UriHostNameType.Unknown && certificate is X509Certificate2 known && known.MatchesHostname(name);

    private async Task<(RespReply[] Replies, CallOutcome Outcome, CallError? Error)> TryCallAsync(
        IReadOnlyList<byte[][]> commands, bool isOptional)
    {
        try
        {
            if (_stream is null)
            {
                await ConnectAsync();
                await AuthenticateAsync();
            }

            return (await ExchangeAsync(commands, isOptional), CallOutcome.Ok, null);
        }
        catch (RespFormatException problem)
        {
            throw new CopyException($"{Address} is not a Redis server, or needs rediss://: {Printable.Field(problem.Message)}");
        }
        catch (Exception problem) when (problem is IOException or SocketException or OperationCanceledException)
        {
            var hasNeverAnswered = RunId is "";
            var isTimeout = problem is OperationCanceledException;

            // With TLS 1.3 a server rejects a client's certificate only after the handshake, with an alert or a reset.
            var isRejected = hasNeverAnswered && _stream is SslStream { IsAuthenticated: true }
                && problem is IOException { InnerException: not null };
            Dispose();
            retries.Stop.ThrowIfCancellationRequested();
            if (isRejected)
            {
                throw new CopyException(
                    $"Redis at {Address} ended the connection after the TLS handshake: {problem.GetBaseException().Message}. "
                    + "Give it a client certificate that it trusts with --redis-cert");
            }

            var reason = isTimeout ? $"no answer for {Readers.Show(idleTimeout)}" : problem.Message;
            if (hasNeverAnswered && !isTimeout)
            {
                // Fail without retries, so that a wrong address is reported at once.
                var tlsHint = tls is null ? " (does it need rediss://?)" : " (does it need --redis-cert?)";
                var hint = problem is IOException ? tlsHint : "";
                throw new CopyException($"Redis at {Address}: {reason}{hint}", FailureKind.Unavailable) { IsRecoverable = true };
            }

            return ([], CallOutcome.Unavailable, new CallError("unreachable", $"Redis at {Address}: {reason}", 0));
        }
    }

    private async Task ConnectAsync()
    {
        _stream = new NetworkStream(await Dial.ConnectAsync(Address, DialTimeout, retries.Stop, Time), ownsSocket: true);
        if (tls is null)
        {
            return;
        }

        // Prefer a DNS name, because the server name indication (SNI) of TLS can't carry an IP address.
        var name = url.TlsNames.FirstOrDefault(static name => Uri.CheckHostName(name) == UriHostNameType.Dns) ?? url.TlsNames[0];
        var handshake = new ClientHandshake(new HostPort(name, Address.Port), tls);
        var secured = new SslStream(_stream);
        _stream = secured;
        var options = handshake.Options;
        var isTrusted = options.RemoteCertificateValidationCallback!;

        // The handshake checks only one name, but a certificate for any of the TlsNames is accepted. All other checks stay in force.
        options.RemoteCertificateValidationCallback = (sender, certificate, chain, errors) =>
        {
            var matchesAnyName = url.TlsNames.Any(tlsName => IsCertificateFor(certificate, tlsName));
            var remainingErrors = matchesAnyName ? errors & ~SslPolicyErrors.RemoteCertificateNameMismatch : errors;
            return isTrusted(sender, certificate, chain, remainingErrors);
        };
        using var timeLimit = new TimeLimit(idleTimeout, Time, retries.Stop);
        try
        {
            await secured.AuthenticateAsClientAsync(options, timeLimit.Token);
        }
        catch (AuthenticationException problem)
        {
            throw new CopyException(
                $"Redis at {Address}: {handshake.Explain(problem).Message}. See --redis-ca, --redis-cert and --redis-tls-name");
        }
    }

    /// <summary>Prepares a new connection: authenticates, selects the database, and throws if the server has restarted.</summary>
    private async Task AuthenticateAsync()
    {
        List<byte[][]> commands = [];
        if (url.User.Length + url.Password.Length > 0)
        {
            commands.Add(url.User.Length > 0 ? Command("AUTH", url.User, url.Password) : Command("AUTH", url.Password));
        }

        if (url.Database != 0)
        {
            commands.Add(Command($"SELECT {url.Database}"));
        }

        await ExchangeAsync(commands, isOptional: false);

        // Without a run_id, assume that the server has restarted whenever the link reconnects.
        ServerInfo = (await ExchangeAsync([Command("INFO server")], isOptional: true))[0];
        var reported = Field(ServerInfo, "run_id");
        if (RunId is not "" && RunId != reported)
        {
            throw new CopyException($"Redis at {Address} {(reported is null ? "may have" : "has")} restarted", FailureKind.Unavailable)
            {
                IsRestart = true,
                IsRecoverable = true,
            };
        }

        RunId = reported ?? Guid.NewGuid().ToString();
    }

    // Redis keeps replies until they are read, so all commands can be sent first.
    private async Task<RespReply[]> ExchangeAsync(IReadOnlyList<byte[][]> commands, bool isOptional)
    {
        using var writer = new RespWriter();
        using var reader = new RespReplyReader();
        using var timeLimit = new TimeLimit(Timeout.InfiniteTimeSpan, Time, retries.Stop);
        foreach (var command in commands)
        {
            writer.WriteArrayHeader(command.Length);
            Array.ForEach(command, word => writer.WriteBulkString(word));
        }

        // Write in chunks, so that the time limit applies to each chunk, and not to all commands together.
        var unsent = writer.Unsent;
        while (!unsent.IsEmpty)
        {
            var length = Math.Min(unsent.Length, ChunkBytes);
            timeLimit.Restart(idleTimeout);
            await _stream!.WriteAsync(unsent[..length], timeLimit.Token);
            unsent = unsent[length..];
        }

        var replies = new RespReply[commands.Count];
        for (var i = 0; i < replies.Length; i++)
        {
            RespReply? reply;
            while (!reader.TryRead(out reply))
            {
                timeLimit.Restart(idleTimeout);
                var read = await _stream!.ReadAsync(reader.FreeSpace(ChunkBytes), timeLimit.Token);
                if (read == 0)
                {
                    throw new IOException("it closed the connection");
                }

                reader.Took(read);
            }

            if (IsRefusal(reply)
                && ExceptionFor(Encoding.ASCII.GetString(commands[i][0]), Printable.Field(reply.Text), isOptional) is { } problem)
            {
                throw problem;
            }

            replies[i] = reply;
        }

        return replies;
    }

    /// <summary>
    /// Turns a refusal into the exception to throw. An <see cref="IOException"/> marks a temporary error, which is handled like a
    /// broken connection. Returns null if the server merely lacks or forbids an optional command.
    /// </summary>
    private Exception? ExceptionFor(string command, string error, bool isOptional) => (command, error.Split(' ')[0]) switch
    {
        _ when error.StartsWith("ERR max number of clients", StringComparison.Ordinal) => new IOException(error),
        (_, "LOADING" or "BUSY" or "MASTERDOWN" or "CLUSTERDOWN") => new IOException(error),
        (_, "MOVED" or "ASK" or "TRYAGAIN") => RedisSource.SlotsMove(),
        (_, "NOAUTH") => new CopyException($"Redis at {Address} needs a password: see --redis-password-file"),

        // The rest of this error may repeat the password.
        ("AUTH", var code) => new CopyException($"Redis at {Address} refuses the user or password, or has none ({code})"),
        (_, "ERR" or "NOPERM") when isOptional => null,
        _ => new CopyException($"Redis at {Address} refuses {command}: {error}"),
    };
}

using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Clients;

/// <summary>
/// The user, the database and the protocol of one client: all that is needed to turn its commands into requests for shards. Only the
/// client's own task uses this class, except where a member says otherwise.
/// <para>A client works either in the sharded key space, whose keys are spread over all slots, or in a <see cref="RedisDatabase"/>, whose
/// keys share a prefix and lie in one slot. A null database always means the sharded key space.</para>
/// </summary>
/// <param name="server">The services and settings of the server.</param>
/// <param name="ends">The client's id and addresses.</param>
/// <param name="security">The TLS state of the connection. A client certificate can identify the user.</param>
internal sealed class ClientState(ServerContext server, ClientEnds ends, ConnectionSecurity security)
{
    private static readonly RedisDatabase?[] Numbered =
        [.. Enumerable.Range(0, RedisDatabase.Numbers).Select(static number => RedisDatabase.Named($"{number}"))];

    private (string? UserName, RedisDatabase? Database) _userDatabase;
    private RedisDatabase? _selectedByName; // It takes the place of database 0 until the next SELECT.

    /// <summary>The services and settings of the server.</summary>
    public ServerContext Server => server;

    /// <summary>The gateway and the other services of the process.</summary>
    public Served Served => server.Served;

    /// <summary>The client's id and addresses.</summary>
    public ClientEnds Ends => ends;

    /// <summary>The TLS state of the connection.</summary>
    public ConnectionSecurity Security => security;

    /// <summary>The version of RESP that the client speaks, 2 or 3. Change it only through <c>RedisClient.UseProtocol</c>.</summary>
    public int Protocol { get; set; } = 2;

    /// <summary>Which replies the client has turned off with <c>CLIENT REPLY</c>.</summary>
    public ReplySilence Silence { get; set; }

    /// <summary>Whether the client has turned <c>CLIENT TRACKING</c> on.</summary>
    public bool IsTracking { get; set; }

    /// <summary>Whether the client has turned <c>CLIENT NO-TOUCH</c> on. Any thread may read it.</summary>
    public bool IsNoTouch { get; set; }

    /// <summary>Takes note of the client's writes; null unless the client tracks with <c>NOLOOP</c>.</summary>
    public OwnWrites? OwnWrites { get; set; }

    /// <summary>The client's identity, with its latest permissions; null if access control is off.</summary>
    public Caller? Caller
    {
        get
        {
            if (Served.Authorizer is not { } authorizer)
            {
                LastCaller = null;
                return null;
            }

            LastCaller = LastCaller is null ? authorizer.Identify(null, security, null, security.From) : authorizer.Renew(LastCaller);
            return LastCaller;
        }
    }

    /// <summary>The value that <see cref="Caller"/> returned last. Reading it does not look for newer permissions.</summary>
    public Caller? LastCaller { get; private set; }

    /// <summary>The name of the client's user at its last command. Any thread may read it.</summary>
    public string User => LastCaller?.Identity?.Name ?? "default";

    /// <summary>True if the client has authenticated, or does not have to.</summary>
    public bool IsAuthenticated => Served.Authorizer is not { Mode: AuthMode.On } || Caller?.Identity is not null;

    /// <summary>The call options for the client's requests.</summary>
    public CallOptions Options => CallOptions.Default with { Caller = Caller, FailsFast = true };

    /// <summary>The number that <c>SELECT</c> has chosen, which is 0 for a named database. Any thread may read it.</summary>
    public int DatabaseNumber { get; private set; }

    /// <summary>The selected database; null for the sharded key space. Returns the same object until the database changes.</summary>
    public RedisDatabase? Database => DatabaseOf(DatabaseNumber);

    /// <summary>The key prefix of the records in the selected database.</summary>
    public ReadOnlyMemory<byte> Prefix => Database?.Prefix ?? default;

    /// <summary>The number of databases that the client can select.</summary>
    public int DatabaseCount => ends.IsCluster ? 1 : RedisDatabase.Numbers;

    /// <summary>
    /// The user's own database; null if the user has none. It is read once for each user, because a later change must not split a
    /// pipeline or a transaction.
    /// </summary>
    public RedisDatabase? UserDatabase
    {
        get
        {
            if (LastCaller?.User is { } user && user.Name != _userDatabase.UserName)
            {
                _userDatabase = (user.Name, user.RedisDatabase);
            }

            return _userDatabase.Database;
        }
    }

    /// <summary>Whether the client's transactions may have keys in several slots.</summary>
    public bool SpansSlots => !ends.IsCluster && Database is null && Served.Probes is not null;

    /// <summary>
    /// Whether the client's commands may be for several slots, and must still take effect in their order, as on a single Redis server.
    /// </summary>
    public bool OrdersSlots => !ends.IsCluster && Database is null;

    /// <summary>The database that a number means for this client; null for the sharded key space.</summary>
    public RedisDatabase? DatabaseOf(int number)
    {
        if (number > 0)
        {
            return Numbered[number];
        }

        // Database 0 is the user's own or the server's default, if there is one. On the cluster port it is always the sharded key space.
        return ends.IsCluster ? null : _selectedByName ?? UserDatabase ?? server.DefaultDatabase;
    }

    /// <summary>Switches to a database.</summary>
    public void Select(DatabaseChoice choice)
    {
        DatabaseNumber = choice.Number;
        _selectedByName = choice.Named;
    }

    /// <summary>Whether <see cref="Select"/> would change nothing.</summary>
    public bool HasSelected(DatabaseChoice choice) => choice.Number == DatabaseNumber && choice.Named?.Name == _selectedByName?.Name;

    /// <summary>The header for a batch of this client's commands, with its database and its protocol.</summary>
    public BatchHead HeadOf(BatchForm form, int replyBytes = RedisBatch.MaxReplyBytes) =>
        new(form, Prefix, replyBytes, Protocol == 2) { IsNoTouch = IsNoTouch };

    /// <summary>The slot of a command's keys in the selected database; null if the keys are in several slots.</summary>
    public Slot? SlotOf(CommandSpec entry, RespCommand command)
    {
        if (Database is { } database)
        {
            return database.Slot;
        }

        var keys = entry.KeysIn(command);
        var firstKey = keys.Count == 0 ? RedisBatch.NoKey : command[keys[0]];
        var slot = Slot.Of(firstKey.Span);
        for (var i = 1; i < keys.Count; i++)
        {
            if (Slot.Of(command[keys[i]].Span) != slot)
            {
                return null;
            }
        }

        return slot;
    }

    /// <summary>Authenticates with a token. Returns the reason for the audit log if the token is refused, and otherwise null.</summary>
    /// <param name="authorizer">Knows the tokens.</param>
    /// <param name="user">The user to whom the token must belong; null for any user.</param>
    /// <param name="token">The token.</param>
    public string? Authenticate(Authorizer authorizer, string? user, string token)
    {
        var caller = authorizer.Identify(null, security, token.AsMemory(), security.From);
        if (caller.Identity is null || (user is not null && user != caller.Identity.Value.Name))
        {
            return caller.Problem ?? $"The token belongs to {caller}, but was sent with another user name.";
        }

        LastCaller = caller;
        return null;
    }

    /// <summary>Returns to the user and the database of a new connection, turns replies on, and turns NO-TOUCH off.</summary>
    public void Reset()
    {
        LastCaller = null;
        _userDatabase = default;
        Select(new DatabaseChoice(Number: 0));
        Silence = ReplySilence.None;
        IsNoTouch = false;
    }
}

/// <summary>Which replies a client has turned off with <c>CLIENT REPLY</c>.</summary>
internal enum ReplySilence
{
    /// <summary>Replies are sent.</summary>
    None,

    /// <summary>No replies are sent.</summary>
    All,

    /// <summary>The next command gets no reply.</summary>
    Next,
}

using Flotilla.Machines.Connections;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Commands;
using Flotilla.Server.Redis.Connection;
using Flotilla.Server.Redis.Masters;
using Flotilla.Server.Redis.PubSub;
using Flotilla.Server.Redis.Statistics;
using Flotilla.Server.Redis.Tracking;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// One connected client, as the handlers of commands see it: the parts that hold its state, and the settings that <c>CLIENT LIST</c> shows.
/// A <see cref="CommandLoop"/> serves it. Only that task uses this class, except where a member says otherwise.
/// </summary>
internal sealed class RedisClient : IDisposable
{

    public RedisClient(RedisServer server, ClientEnds ends, ClientStream stream, ConnectionSecurity security)
    {
        Server = server;
        Stream = stream;
        State = new ClientState(server.Context, ends, security);
        Memory = new ClientMemory(server.Intake, server.Options.Memory);
        Arrival = new CommandArrival(stream.Commands);
        Replies = new ClientReplies(this);
        Meter = new CommandMeter(server.Metrics, ends);
        Trace = new CommandTrace(this);
        Subscriptions = new Subscriptions(this);
        Tracking = new ClientTracking(this);
        stream.ReservedBytes = () => Memory.Bytes;
    }

    /// <summary>The server that accepted the client.</summary>
    public RedisServer Server { get; }

    /// <summary>The client's user, database and protocol.</summary>
    public ClientState State { get; }

    /// <summary>The client's socket and its buffers.</summary>
    public ClientStream Stream { get; }

    /// <summary>The memory that is reserved for the client's replies.</summary>
    public ClientMemory Memory { get; }

    /// <summary>Tracks the commands that have arrived together with the current one.</summary>
    public CommandArrival Arrival { get; }

    /// <summary>Buffers and sends the client's replies.</summary>
    public ClientReplies Replies { get; }

    /// <summary>The commands queued since <c>MULTI</c>, and the versions that <c>WATCH</c> has read.</summary>
    public Transaction Transaction { get; } = new();

    /// <summary>The client's pub/sub subscriptions.</summary>
    public Subscriptions Subscriptions { get; }

    /// <summary>The client's part in client-side caching.</summary>
    public ClientTracking Tracking { get; }

    /// <summary>The blocking command that the client is running, if any.</summary>
    public ClientBlocking Blocking { get; } = new();

    /// <summary>Counts the client's commands.</summary>
    public CommandMeter Meter { get; }

    /// <summary>Samples the client's commands, and finds the slow ones.</summary>
    public CommandTrace Trace { get; }

    /// <summary>The id that <c>CLIENT ID</c> returns. Any thread may read it.</summary>
    public long Id => Server.ClientIdBase + Ends.Id;

    /// <summary>The client's id and addresses.</summary>
    public ClientEnds Ends => State.Ends;

    /// <summary>The gateway and the other services of the process.</summary>
    public Served Served => State.Served;

    /// <summary>The writer for the reply to the current command.</summary>
    public RespWriter Reply => Replies.Writer;

    /// <summary>The server mode that the client's port reports, in Redis's terms.</summary>
    public string Mode => this switch
    {
        { Ends.IsCluster: true } => "cluster",
        { Server.Sentinel: null } => "standalone",
        _ => "sentinel",
    };

    /// <summary>The current masters of the slots. Only for clients of the cluster port.</summary>
    public MasterMap Masters => Server.Masters.Get(Served.Gateway, KnownMasters.FreshMs);

    /// <summary>Which commands run here instead of being redirected to the master of their slot.</summary>
    public Redirects Redirects { get; set; }

    /// <summary>The name that the client gave itself, or empty. Any thread may read it.</summary>
    public string Name { get; set; } = "";

    /// <summary>The client's library, from <c>CLIENT SETINFO</c>, or empty. Any thread may read it.</summary>
    public (string Name, string Version) Library { get; set; } = ("", "");

    /// <summary>The client's last command, in lower case. Any thread may read it.</summary>
    public string LastCommand { get; set; } = "";

    /// <summary>When the client connected.</summary>
    public DateTimeOffset Since { get; } = Machine.Current.GetUtcNow();

    /// <inheritdoc cref="CommandArrival.IsLoading"/>
    public bool IsLoading => Arrival.IsLoading;

    /// <summary>True if the client has stopped sending, or the server is closing the connection.</summary>
    public bool HasEnded => Stream.HasEnded || Blocking.IsClosing;

    /// <summary>True if the connection is to be closed after the replies that have been written.</summary>
    public bool IsLeaving { get; set; }

    /// <summary>True if pub/sub messages or invalidations may arrive. They complete <c>Subscriptions.Arrival</c>.</summary>
    public bool GetsMessages => Subscriptions.Count > 0 || Tracking.IsActive;

    /// <summary>True if messages may arrive while the client waits. In RESP3, another connection can redirect to it at any time.</summary>
    public bool MayGetMessages => GetsMessages || State.Protocol == 3;

    /// <summary>Sends the pub/sub messages and the invalidations that are queued. No command may be in flight.</summary>
    /// <exception cref="IOException">The connection is broken, or the client has missed a message.</exception>
    public async ValueTask SendMessagesAsync()
    {
        await Subscriptions.SendAsync();
        if (Tracking.IsActive)
        {
            await Tracking.SettleAsync();
            await FlushAsync();
        }
    }

    /// <inheritdoc cref="ClientReplies.FlushAsync"/>
    public ValueTask FlushAsync(int atLeastBytes = 1) => Replies.FlushAsync(atLeastBytes);

    /// <summary>Switches to a version of RESP, 2 or 3.</summary>
    public void UseProtocol(int version)
    {
        State.Protocol = version;
        Replies.UseProtocol(version);
    }

    /// <summary>Resets the client's identity and all its settings, as <c>RESET</c> does.</summary>
    public void Reset()
    {
        State.Reset();
        UseProtocol(2);
        Name = "";
        Redirects = default;
        Stream.IsSpared = false;
        Transaction.End();
        Tracking.TurnOff();
        Subscriptions.End();
    }

    /// <summary>Writes a refusal to the audit log. The authorizer logs its own refusals.</summary>
    public void NoteRefusal(string what, string reason) =>
        Server.Options.Audit?.Refuse(State.Caller?.ToString(), State.Security.From, what, null, "refused", reason);

    /// <summary>Writes to the audit log that the client begins to empty its database, or all databases.</summary>
    public void NoteFlush(string command) => Served.Authorizer?.NoteDeletion(State.Caller, command, State.Prefix.Span);

    /// <summary>Closes the client's connection. Any thread may call this.</summary>
    public void Abort() => Stream.Abort();

    /// <summary>
    /// Closes the connection, but first sends the reply of a blocking command that has begun to pop. Any thread may call this.
    /// </summary>
    public void AbortAfterPop()
    {
        if (Blocking.RequestClose())
        {
            Abort();
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        Subscriptions.End();
        Tracking.Close();
        Stream.Dispose();
        Replies.Dispose();
    }
}

using System.Globalization;
using System.Text;
using System.Text.Unicode;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Server;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Cli.Compatibility;

/// <summary>
/// <c>flotilla kvclient</c>: a compatibility command. A gRPC client with the flags and output of the Go program of that name.
/// </summary>
internal sealed class KvClientCommand : CliCommand
{
    private const string Service = "/flotilla.v1.KV/";

    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);

    // The server waits for up to 30 s until the node votes.
    private static readonly TimeSpan AddNodeTimeout = TimeSpan.FromSeconds(35);

    private static readonly Flag<string> CommandFlag = new(
        "--command", "COMMAND", "monitor, addnode, set, get or help",
        Readers.OneOf("monitor", "addnode", "set", "get", "help"),
        "help")
    { OneDash = true };
    private static readonly Flag<HostPort> Address = new(
        "--address", "HOST:RPC", "addnode: the RPC address of the node to add", Readers.Address, "localhost:10002")
    { OneDash = true };
    private static readonly Flag<string> Id = new(
        "--id", "ID", "addnode: the name of the node to add", Readers.NodeName, "node2")
    { OneDash = true };
    private static readonly Flag<string> Key = new("--key", "KEY", "get and set: the key", Readers.SomeText, "somekey1") { OneDash = true };
    private static readonly Flag<string> Val = new("--val", "VALUE", "set: the value", Readers.Text, "someval1") { OneDash = true };
    private static readonly Flag<HostPort> Server = new(
        "--server", "HOST:RPC", "The RPC address of the node to connect to", Readers.Address, "localhost:10001")
    { OneDash = true };
    private static readonly Flag<int> Count = new(
        "--count", "N", "monitor: exit after this many reports", Readers.Number(1, int.MaxValue))
    { OneDash = true };

    public KvClientCommand()
        : base(
            "kvclient",
            "Uses gRPC to add a node, write or read a record, or monitor the cluster.",
            "flotilla kvclient --command addnode --address localhost:10002 --id node2", "adds the node that is waiting at this address",
            "flotilla kvclient --command set --key key1 --val value1", "stores a value",
            "flotilla kvclient --command get --key key1", "reads it; exit code 3 if there is no record",
            "flotilla kvclient --command monitor", "reports leaders, terms and roles until Ctrl-C") =>
        Use([CommandFlag, Address, Id, Key, Val, Server, Count, .. AuthFlags.Flags]);

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var command = invocation.Get(CommandFlag);
        var output = invocation.Shell.Out;
        if (string.Equals(command, "help", StringComparison.Ordinal))
        {
            WriteUsage(output);
            return ExitCode.Done;
        }

        var server = invocation.Get(Server);
        var options = new RpcChannelOptions
        {
            MaxMessageBytes = RpcFraming.DefaultMaxFrameBytes, // The largest value must fit.
            Credentials = AuthFlags.Read(invocation, [server], isHttps: false),
        };
        using var channel = new RpcChannel(server, options);
        output.WriteLine($"Connecting to RPC Server {command}");
        try
        {
            switch (command)
            {
                case "addnode":
                    await AddNodeAsync(invocation, channel);
                    break;
                case "set":
                    await SetAsync(invocation, channel);
                    break;
                case "get":
                    await GetAsync(invocation, channel);
                    break;
                default:
                    await MonitorAsync(invocation, channel);
                    break;
            }

            return ExitCode.Done;
        }
        catch (RpcException e) when (e.Failure != RpcFailure.Cancelled)
        {
            await output.FlushAsync(CancellationToken.None);
            return KvClientFailure.Explain(invocation.Shell.Err, e, server, command, invocation.Get(Key));
        }
        catch (RpcException) when (string.Equals(command, "monitor", StringComparison.Ordinal))
        {
            return ExitCode.Done; // Ctrl-C is the normal way to end the monitor.
        }
        catch (RpcException e)
        {
            throw new OperationCanceledException(e.Message, e, invocation.Shell.Stop);
        }
    }

    private static async Task AddNodeAsync(Invocation invocation, RpcChannel channel)
    {
        var request = new AddNodeRequest { Id = invocation.Get(Id), Address = invocation.Get(Address).ToString() };
        _ = await channel.UnaryAsync(Service + "AddNode", request, AddNodeResponse.Parser, AddNodeTimeout, invocation.Shell.Stop);
        Log(invocation, "Response from RPC Server for AddNode : 1 Success");
    }

    private static async Task SetAsync(Invocation invocation, RpcChannel channel)
    {
        var (key, value) = (invocation.Get(Key), invocation.Get(Val));
        invocation.Shell.Out.WriteLine($"Storing in DB via rpc key:{Quoted(key)} val:{Quoted(value)} ");
        var request = new PutRequest { Key = ByteString.CopyFromUtf8(key), Value = ByteString.CopyFromUtf8(value) };
        _ = await channel.UnaryAsync(Service + "Put", request, PutResponse.Parser, CallTimeout, invocation.Shell.Stop);
        Log(invocation, "Response from RPC Server for Store Data : 1 Success");
    }

    private static async Task GetAsync(Invocation invocation, RpcChannel channel)
    {
        var key = invocation.Get(Key);
        invocation.Shell.Out.WriteLine($"Retrieving data from DB via rpc key:{Quoted(key)} ");
        var answer = await channel.UnaryAsync(
            Service + "Get", new GetRequest { Key = ByteString.CopyFromUtf8(key) }, GetResponse.Parser, CallTimeout, invocation.Shell.Stop);
        new TypeNotice(invocation.Shell).Printed(Encoding.UTF8.GetBytes(key), answer.Type is "" ? null : answer.Type);
        var value = answer.Value.Span;
        var text = Utf8.IsValid(value) ? Printable.Lines(Encoding.UTF8.GetString(value)) : Printable.Field(value);
        invocation.Shell.Out.WriteLine($"Retrieved from DB via rpc {Printable.Lines(key)} {text}");
    }

    private static async Task MonitorAsync(Invocation invocation, RpcChannel channel)
    {
        var reportsLeft = invocation.TryGet(Count, out var count) ? count : int.MaxValue;
        await foreach (var report in channel.ServerStreamingAsync(
            Service + "Monitor", new MonitorRequest(), MonitorEvent.Parser, cancellation: invocation.Shell.Stop))
        {
            Log(
                invocation,
                $"Monitor : {report.Node} of cluster {report.ClusterId}, "
                    + $"nodes {string.Join(' ', report.Nodes.Select(static n => $"{n.Id}={(n.Alive ? "up" : "down")}"))}");
            foreach (var shard in report.Shards)
            {
                LogShard(invocation, report, shard);
            }

            await invocation.Shell.Out.FlushAsync(CancellationToken.None);
            reportsLeft--;
            if (reportsLeft == 0)
            {
                return;
            }
        }
    }

    /// <summary>Prints the line of the monitor for one shard. "here" describes the replica on the reporting node, if it has one.</summary>
    private static void LogShard(Invocation invocation, MonitorEvent report, Contracts.Protos.Shard shard)
    {
        var here = "";
        if (report.Replicas.FirstOrDefault(r => r.Shard == shard.Id) is { } replica)
        {
            var keys = StatusCommand.About((long)Math.Max(replica.Keys, replica.OverlayKeys), replica.OverlayKeys > 0);
            here = string.Create(
                CultureInfo.InvariantCulture,
                $", here {replica.Role} commit {replica.CommitIndex} applied {replica.LastApplied} keys {keys}");
        }

        var leader = shard.Leader.Length == 0 ? "none" : shard.Leader;
        var learners = shard.Learners.Count == 0 ? "" : $" learners {string.Join(' ', shard.Learners)}";
        var line = string.Create(
            CultureInfo.InvariantCulture,
            $"Monitor : shard {shard.Id} leader {leader} term {shard.Term} voters {string.Join(' ', shard.Voters)}{learners}{here}");
        Log(invocation, line);
    }

    /// <summary>Prints a line with the time before it, in the format of Go's log package.</summary>
    private static void Log(Invocation invocation, string line)
    {
        var time = invocation.Shell.Time.GetLocalNow().ToString("yyyy'/'MM'/'dd HH':'mm':'ss", CultureInfo.InvariantCulture);
        invocation.Shell.Out.WriteLine($"{time} {Printable.Field(line)}");
    }

    /// <summary>The text in quotes, on one line.</summary>
    private static string Quoted(string text)
    {
        var quoted = new StringBuilder("\"");
        foreach (var c in text)
        {
            _ = c switch
            {
                '"' or '\\' => quoted.Append('\\').Append(c),
                '\n' => quoted.Append("\\n"),
                '\r' => quoted.Append("\\r"),
                '\t' => quoted.Append("\\t"),
                _ when char.IsControl(c) => quoted.Append(CultureInfo.InvariantCulture, $"\\u{(int)c:x4}"),
                _ => quoted.Append(c),
            };
        }

        return quoted.Append('"').ToString();
    }

    private static void WriteUsage(TextWriter output)
    {
        output.WriteLine("Usage of ./kvclient:");
        Write("address", "string", "TCP host+port for this node", Address.Standard!);
        Write("command", "string", "monitor, addnode, set(key,val), get(key)", CommandFlag.Standard!);
        Write("count", "int", "Reports after which monitor ends; until Ctrl-C by default", null);
        Write("id", "string", "Node ID", Id.Standard!);
        Write("key", "string", "Key to test", Key.Standard!);
        Write("server", "string", "TCP host+port of the node to ask", Server.Standard!);
        Write("val", "string", "Val to set and test for key", Val.Standard!);

        void Write(string flag, string type, string description, string? defaultValue)
        {
            output.WriteLine($"  -{flag} {type}");
            output.WriteLine($"    \t{description}{(defaultValue is null ? "" : $" (default \"{defaultValue}\")")}");
        }
    }
}

namespace Flotilla.Redis.Streams;

/// <summary>
/// <c>XGROUP subcommand key group …</c>: creates and removes the consumer groups of a stream, and their consumers. Argument 4 is an id or a
/// consumer's name. The <c>Try</c> and <c>Fail</c> methods write the error reply when they return false.
/// </summary>
internal static class GroupCommand
{
    private const string NeedsKey = "ERR The XGROUP subcommand requires the key to exist. "
        + "Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.";

    public static void Run(DataRun call)
    {
        var name = call.Option(1);

        // As in Redis, a negative arity is a minimum number of arguments. 0 stands for an unknown subcommand.
        var arity = name switch { "CREATE" or "SETID" => -5, "CREATECONSUMER" or "DELCONSUMER" => 5, "DESTROY" => 4, "HELP" => 2, _ => 0 };
        if (!call.TrySubcommand(arity) || !TryOptions(call, name, out var makesStream, out var entriesRead))
        {
            return;
        }

        if (name == "HELP")
        {
            call.ReplyHelp(
                "CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
                "SETID <key> <group> <id|$> [ENTRIESREAD <count>]",
                "DESTROY <key> <group>",
                "CREATECONSUMER <key> <group> <consumer>",
                "DELCONSUMER <key> <group> <consumer>");
        }
        else if (call.TryOpenStream(2, out var stream) && (stream.Exists || makesStream || call.Fail(NeedsKey)))
        {
            Run(call, name, stream, entriesRead);
        }
    }

    private static void Run(DataRun call, string name, StreamValue stream, long entriesRead)
    {
        switch (name)
        {
            case "CREATE" when call.Count <= 8 || call.FailForOptions():
                Create(call, stream, entriesRead);
                break;
            case "SETID" when call.TryFindGroup(stream, out var group) && (call.Count <= 7 || call.FailForOptions()):
                SetId(call, group, entriesRead);
                break;
            case "DESTROY":
                var destroyed = stream.FindGroup(call[3]);
                destroyed?.Destroy();
                call.Reply.Number(destroyed is not null);
                break;
            case "CREATECONSUMER" when call.TryFindGroup(stream, out var group):
                CreateConsumer(call, group);
                break;
            case "DELCONSUMER" when call.TryFindGroup(stream, out var group):
                call.Reply.Number(group.FindConsumer(call[4]) is { } consumer ? group.Remove(consumer) : 0);
                break;
            default:
                break; // A condition above has written its error.
        }
    }

    private static bool TryOptions(DataRun call, string name, out bool makesStream, out long entriesRead)
    {
        (makesStream, entriesRead, var isValid) = (false, StreamValue.Unknown, true);
        for (var at = 5; isValid && at < call.Count; at++)
        {
            isValid = call.Option(at) switch
            {
                "MKSTREAM" when name == "CREATE" => makesStream = true,
                "ENTRIESREAD" when at + 1 < call.Count => call.TryInteger(call[++at], out entriesRead)
                    && (entriesRead >= StreamValue.Unknown || call.Fail("ERR value for ENTRIESREAD must be positive or -1")),
                _ => call.FailForOptions(),
            };
        }

        return isValid;
    }

    private static void Create(DataRun call, StreamValue stream, long entriesRead)
    {
        var id = stream.Head.LastId;
        if ((call[4].Span is [(byte)'$'] || call.TryId(call[4], out id))
            && (stream.FindGroup(call[3]) is null || call.Fail("BUSYGROUP Consumer Group name already exists")))
        {
            new ConsumerGroup(stream, call[3], stream.NewNumber()).MoveTo(id, entriesRead);
            call.Reply.Ok();
        }
    }

    private static void SetId(DataRun call, ConsumerGroup group, long entriesRead)
    {
        var id = group.Stream.Head.LastId;
        if (call[4].Span is [(byte)'$'] || call.TryIdOrSign(call[4], out id))
        {
            group.MoveTo(id, entriesRead);
            call.Reply.Ok();
        }
    }

    private static void CreateConsumer(DataRun call, ConsumerGroup group)
    {
        var isNew = group.FindConsumer(call[4]) is null;
        if (isNew)
        {
            group.See(group.ConsumerOf(call[4]), call.Records.WallMs, isActive: false);
        }

        call.Reply.Number(isNew);
    }
}

namespace Flotilla.Redis.Streams;

/// <summary>
/// <c>XGROUP subcommand key group …</c>: creates and removes the consumer groups of a stream, and their consumers. Argument 4 is an id or
/// a consumer's name. The <c>Try</c> and <c>Fail</c> methods write the error reply when they return false.
/// </summary>
internal static class GroupCommand
{
    private const string NeedsKey = "ERR The XGROUP subcommand requires the key to exist. "
        + "Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.";

    public static void Run(DataRun call)
    {
        var subcommand = call.Option(1);

        // As in Redis, a negative arity is a minimum number of arguments. 0 stands for an unknown subcommand.
        var arity = subcommand switch
        {
            "CREATE" or "SETID" => -5,
            "CREATECONSUMER" or "DELCONSUMER" => 5,
            "DESTROY" => 4,
            "HELP" => 2,
            _ => 0,
        };
        if (!call.TrySubcommand(arity) || !TryOptions(call, subcommand, out var makesStream, out var entriesRead))
        {
            return;
        }

        if (subcommand == "HELP")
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
            Run(call, subcommand, stream, entriesRead);
        }
    }

    private static void Run(DataRun call, string subcommand, StreamValue stream, long entriesRead)
    {
        switch (subcommand)
        {
            case "CREATE":
                Create(call, stream, entriesRead);
                break;
            case "SETID":
                SetId(call, stream, entriesRead);
                break;
            case "DESTROY":
                var destroyed = stream.FindGroup(call[3]);
                destroyed?.Destroy();
                call.Reply.Number(destroyed is not null);
                break;
            case "CREATECONSUMER":
                CreateConsumer(call, stream);
                break;
            default: // DELCONSUMER
                DeleteConsumer(call, stream);
                break;
        }
    }

    private static bool TryOptions(DataRun call, string subcommand, out bool makesStream, out long entriesRead)
    {
        makesStream = false;
        entriesRead = StreamValue.Unknown;
        var isValid = true;
        for (var at = 5; isValid && at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "MKSTREAM" when subcommand == "CREATE":
                    makesStream = true;
                    break;
                case "ENTRIESREAD" when at + 1 < call.Count:
                    isValid = call.TryInteger(call[++at], out entriesRead)
                        && (entriesRead >= StreamValue.Unknown || call.Fail("ERR value for ENTRIESREAD must be positive or -1"));
                    break;
                default:
                    return call.FailForOptions();
            }
        }

        return isValid;
    }

    private static void Create(DataRun call, StreamValue stream, long entriesRead)
    {
        const int maxArguments = 8;
        var id = stream.Head.LastId; // This is what "$" stands for.
        if ((call.Count <= maxArguments || call.FailForOptions())
            && (call[4].Span is [(byte)'$'] || call.TryId(call[4], out id))
            && (stream.FindGroup(call[3]) is null || call.Fail("BUSYGROUP Consumer Group name already exists")))
        {
            new ConsumerGroup(stream, call[3], stream.NewNumber()).MoveTo(id, entriesRead);
            call.Reply.Ok();
        }
    }

    private static void SetId(DataRun call, StreamValue stream, long entriesRead)
    {
        const int maxArguments = 7;
        var isValid = call.TryFindGroup(stream, out var group) && (call.Count <= maxArguments || call.FailForOptions());
        if (!isValid)
        {
            return;
        }

        var id = stream.Head.LastId; // This is what "$" stands for.
        if (call[4].Span is [(byte)'$'] || call.TryIdOrSign(call[4], out id))
        {
            group.MoveTo(id, entriesRead);
            call.Reply.Ok();
        }
    }

    private static void DeleteConsumer(DataRun call, StreamValue stream)
    {
        if (call.TryFindGroup(stream, out var group))
        {
            var removedPendingEntries = group.FindConsumer(call[4]) is { } consumer ? group.Remove(consumer) : 0;
            call.Reply.Number(removedPendingEntries);
        }
    }

    private static void CreateConsumer(DataRun call, StreamValue stream)
    {
        if (!call.TryFindGroup(stream, out var group))
        {
            return;
        }

        var isNew = group.FindConsumer(call[4]) is null;
        if (isNew)
        {
            group.See(group.ConsumerOf(call[4]), call.Records.WallMs, isActive: false);
        }

        call.Reply.Number(isNew);
    }
}

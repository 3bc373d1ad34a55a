using Flotilla.Bench;
using Flotilla.Registers;

// Measures single parts of a node, for docs/internals/measurements.md. Each part runs a small round first, so that its code is compiled.
switch (args)
{
    case ["log", var directory]:
        DiskBench.In(directory, DiskBench.Log);
        break;
    case ["snapshot", var directory]:
        DiskBench.In(directory, DiskBench.Snapshot);
        break;
    case ["records", var directory]:
        RecordsBench.Run(directory);
        break;
    case ["tree"]:
        _ = TreeBench.Run(50_000);
        Console.WriteLine(TreeBench.Run(1_000_000));
        break;
    case ["apply"]:
        _ = ApplyBench.Run(20_000);
        Console.WriteLine(ApplyBench.Run(500_000));
        break;
    case ["registers"]:
        foreach (var kind in new[] { RegisterKind.Quorum, RegisterKind.Async })
        {
            _ = RegisterBench.Run(kind, 20_000);
            Console.WriteLine(RegisterBench.Run(kind, 1_000_000));
        }

        break;
    case ["messages"]:
        await new MessageBench(encodes: false).RunAsync();
        await new MessageBench(encodes: true).RunAsync();
        break;
    default:
        await Console.Error.WriteLineAsync("usage: Flotilla.Bench log|snapshot|records DIRECTORY, or tree|apply|registers|messages");
        return 2;
}

return 0;

using Flotilla.Registers;

namespace Flotilla.Bench.Parts;

/// <summary>Measures single parts of this checkout's node, without servers. A small round comes first, which compiles the code.</summary>
internal static class Part
{
    public const string Usage = "tree | apply | collections | registers | messages | log DIRECTORY";

    public static async Task RunAsync(string[] args)
    {
        switch (args)
        {
            case ["log", var directory]:
                DiskBench.In(directory, DiskBench.Log);
                break;
            case ["tree"]:
                _ = TreeBench.Run(50_000);
                Console.WriteLine(TreeBench.Run(1_000_000));
                break;
            case ["apply"]:
                _ = ApplyBench.Run(20_000);
                Console.WriteLine(ApplyBench.Run(500_000));
                break;
            case ["collections"]:
                foreach (var line in CollectionBench.Run(30_000))
                {
                    Console.WriteLine(line);
                }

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
                throw new UsageException($"expected: bench/run part {Usage}");
        }
    }
}

namespace Flotilla.Tidy.Tests;

/// <summary>The subfolders of some source folders are layers, in the order of their diagrams in docs/internals/architecture.md.</summary>
public sealed class FolderLayerTests
{
    /// <summary>Each source folder that has layers, and the heading above its diagram.</summary>
    public static TheoryData<string, string> Diagrams { get; } = new()
    {
        { "src/Flotilla.Shards", "The parts of a shard" },
        { "src/Flotilla.Server", "The parts of the server" },
        { "src/Flotilla.Server/Redis", "The parts of the Redis port" },
    };

    [Theory, MemberData(nameof(Diagrams))]
    public void The_diagram_has_every_folder(string folder, string heading) => new FolderLayers(folder, heading).AssertDiagramIsComplete();

    [Theory, MemberData(nameof(Diagrams))]
    public void No_folder_uses_one_above_it(string folder, string heading) => new FolderLayers(folder, heading).AssertNoUseOfHigherLayer();

    [Theory]
    [InlineData("Apply", "using Flotilla.Shards.Apply;", true)]
    [InlineData("Apply", "    Apply.EntryRun run;", true)]
    [InlineData("Apply", "    Shards.Apply.EntryRun run;", true)]
    [InlineData("Drivers", "    Drivers.Moves.MoveHost host;", true)]
    [InlineData("State", "    var runs = State.IsRunning;", false)]
    [InlineData(FolderLayers.RootFiles, "    Replica replica;", true)]
    [InlineData(FolderLayers.RootFiles, "    var text = \"Replica\"; // See Replica.", false)]
    public void A_layer_is_used_by_a_using_or_by_a_name(string layer, string source, bool isUsed) =>
        Assert.Equal(isUsed, new FolderLayers("src/Flotilla.Shards", "The parts of a shard").IsUsed(layer, source));
}

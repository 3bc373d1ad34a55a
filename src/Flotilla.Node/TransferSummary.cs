using Flotilla.Contracts.Http;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node;

/// <summary>Turns the progress of a transfer into what users get.</summary>
internal static class TransferSummary
{
    public static TransferDocument Of(TransferProgress one) => new($"{one.To}", one.Bytes, one.BytesTotal, one.BytesPerSecond);
}

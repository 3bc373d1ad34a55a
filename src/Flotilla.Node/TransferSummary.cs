using Flotilla.Contracts.Http;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node;

/// <summary>Converts the progress of a snapshot transfer or a slot move into the document that the status shows.</summary>
internal static class TransferSummary
{
    public static TransferDocument Of(TransferProgress transfer) =>
        new($"{transfer.To}", transfer.Bytes, transfer.BytesTotal, transfer.BytesPerSecond);
}
